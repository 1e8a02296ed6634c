// The command line: npm run bench [-- --agent|--cluster|--density|--kvm|--site|--versus|--xen] [--quick] [--json] [--only NAME]... [--sync-mode MODE]
import { FULL, QUICK, QUICK_VERSUS, type Settings } from './settings.js';

export const SYNC_MODES = ['event', 'interval', 'adaptive'] as const;
export type SyncMode = (typeof SYNC_MODES)[number];

/** Selects protection overhead, agent overhead, failover time, many VMs, KVM event counts, the conditions of a real site, the comparison with peers or the pause on Xen. */
export type Subject = 'engine' | 'agent' | 'cluster' | 'density' | 'kvm' | 'site' | 'versus' | 'xen';

export interface Arguments {
  readonly settings: Settings;
  readonly quick: boolean;
  readonly json: boolean;
  readonly subject: Subject;
  /** The benchmarks to run. An empty list selects all. */
  readonly only: readonly string[];
  /** The checkpoint mode, or undefined for the engine's default. */
  readonly sync_mode: SyncMode | undefined;
}

export class UsageError extends Error {}

/**
 * @param measures the valid `--only` names for each subject
 * @throws UsageError if an argument is invalid
 */
export function parseArguments(
  args: readonly string[],
  measures: Readonly<Record<Subject, readonly string[]>>,
): Arguments {
  const only: (string | undefined)[] = [];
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
    else if (word === '--cluster') subject = 'cluster';
    else if (word === '--density') subject = 'density';
    else if (word === '--kvm') subject = 'kvm';
    else if (word === '--site') subject = 'site';
    else if (word === '--versus') subject = 'versus';
    else if (word === '--xen') subject = 'xen';
    else if (word === '--only') only.push(left.shift());
    else if (word === '--sync-mode') {
      const value = oneOf(word, left.shift(), SYNC_MODES);
      sync_mode = SYNC_MODES.find((mode) => mode === value);
    } else {
      throw new UsageError(
        `unknown argument ${word}; usage: npm run bench [-- --quick] [--json] [--only NAME]... [--sync-mode MODE] [--agent|--cluster|--density|--kvm|--site|--versus|--xen]`,
      );
    }
  }
  if (subject !== 'engine' && sync_mode !== undefined) {
    throw new UsageError(`--${subject} cannot be combined with --sync-mode`);
  }
  const names = only.map((name) => oneOf('--only', name, measures[subject]));
  const short = subject === 'versus' ? QUICK_VERSUS : QUICK;
  return { settings: quick ? short : FULL, quick, json, subject, only: names, sync_mode };
}

/** Returns whether the named benchmark is selected. */
export function isWanted({ only }: Pick<Arguments, 'only'>, name: string): boolean {
  return only.length === 0 || only.includes(name);
}
