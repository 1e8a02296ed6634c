// The command line: npm run bench [-- --agent|--bulk|--cluster|--density|--heavy|--kvm|--large|--machines|--outage|--site|--versus|--xen] [--quick] [--json] [--only NAME]... [--rounds COUNT] [--sync-mode MODE]
// With --outage also: [--skip NAME]... [--pacemaker 2.1|3.0]
import { FULL, QUICK, QUICK_VERSUS, type Settings } from './settings.js';

export const SYNC_MODES = ['event', 'interval', 'adaptive'] as const;
export type SyncMode = (typeof SYNC_MODES)[number];
const PACEMAKER_VERSIONS = ['2.1', '3.0'];

/** Selects protection overhead, agent overhead, bulk I/O, failover time, many VMs, busy guests, KVM event counts, large guests, the pause by machine, the effect of tuning, the conditions of a real site, the comparison with peers or the pause on Xen. */
export type Subject =
  | 'engine'
  | 'agent'
  | 'bulk'
  | 'cluster'
  | 'density'
  | 'heavy'
  | 'kvm'
  | 'large'
  | 'machines'
  | 'outage'
  | 'site'
  | 'versus'
  | 'xen';

export interface Arguments {
  readonly settings: Settings;
  readonly quick: boolean;
  readonly json: boolean;
  readonly subject: Subject;
  /** The benchmarks to run. An empty list selects all. */
  readonly only: readonly string[];
  /** The parts of `--outage` to leave out. */
  readonly skip: readonly string[];
  /** The version on the nodes of `--outage`. */
  readonly pacemaker: string;
  /** The checkpoint mode, or undefined for the engine's default. */
  readonly sync_mode: SyncMode | undefined;
}

export const USAGE =
  'usage: npm run bench [-- --quick] [--json] [--only NAME]... [--rounds COUNT] [--skip NAME]... [--pacemaker VERSION] [--sync-mode MODE] [--agent|--bulk|--cluster|--density|--heavy|--kvm|--large|--machines|--outage|--site|--versus|--xen]';

export class UsageError extends Error {}

function roundsOf(value = ''): number {
  if (!/^[1-9]\d*$/.test(value)) throw new UsageError('--rounds needs a positive integer, such as 5');
  return Number(value);
}

/**
 * @param measures the valid `--only` names for each subject
 * @throws UsageError if an argument is invalid
 */
export function parseArguments(
  args: readonly string[],
  measures: Readonly<Record<Subject, readonly string[]>>,
): Arguments {
  const only: (string | undefined)[] = [];
  const skip: (string | undefined)[] = [];
  let pacemaker: string | undefined;
  let rounds: number | undefined;
  let quick = false;
  let json = false;
  let subject: Subject = 'engine';
  let sync_mode: SyncMode | undefined;
  const left = [...args];
  const oneOf = (option: string, value: string | undefined, values: readonly string[]): string => {
    if (value === undefined || !values.includes(value)) {
      throw new UsageError(`${option} needs one of: ${values.join(', ')}`);
    }
    return value;
  };
  for (let word = left.shift(); word !== undefined; word = left.shift()) {
    if (word === '--quick') quick = true;
    else if (word === '--json') json = true;
    else if (word === '--agent') subject = 'agent';
    else if (word === '--bulk') subject = 'bulk';
    else if (word === '--cluster') subject = 'cluster';
    else if (word === '--density') subject = 'density';
    else if (word === '--heavy') subject = 'heavy';
    else if (word === '--kvm') subject = 'kvm';
    else if (word === '--large') subject = 'large';
    else if (word === '--machines') subject = 'machines';
    else if (word === '--outage') subject = 'outage';
    else if (word === '--site') subject = 'site';
    else if (word === '--versus') subject = 'versus';
    else if (word === '--xen') subject = 'xen';
    else if (word === '--only') only.push(left.shift());
    else if (word === '--rounds') rounds = roundsOf(left.shift());
    else if (word === '--skip') skip.push(left.shift());
    else if (word === '--pacemaker') pacemaker = oneOf(word, left.shift(), PACEMAKER_VERSIONS);
    else if (word === '--sync-mode') {
      const value = oneOf(word, left.shift(), SYNC_MODES);
      sync_mode = SYNC_MODES.find((mode) => mode === value);
    } else {
      throw new UsageError(`unknown argument ${word}; ${USAGE}`);
    }
  }
  if (subject !== 'engine' && sync_mode !== undefined) {
    throw new UsageError(`--${subject} cannot be combined with --sync-mode`);
  }
  if (subject !== 'outage' && (skip.length > 0 || pacemaker !== undefined)) {
    throw new UsageError('--skip and --pacemaker need --outage');
  }
  const skipped = skip.map((name) => oneOf('--skip', name, measures[subject]));
  const names = only.map((name) => oneOf('--only', name, measures[subject]));
  const short = ['bulk', 'heavy', 'large', 'versus'].includes(subject) ? QUICK_VERSUS : QUICK;
  const settings = {
    ...(quick ? short : FULL),
    ...(rounds !== undefined && { rounds }),
    ...(rounds !== undefined && subject === 'density' && { density_rounds: rounds }),
  };
  return {
    settings,
    quick,
    json,
    subject,
    only: names,
    skip: skipped,
    pacemaker: pacemaker ?? '2.1',
    sync_mode,
  };
}

/** Returns whether the named benchmark is selected. */
export function isWanted({ only }: Pick<Arguments, 'only'>, name: string): boolean {
  return only.length === 0 || only.includes(name);
}
