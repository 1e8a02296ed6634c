// The command line: npm run chaos -- --seed S --minutes M
import yargs from 'yargs';
import { adminStepOf } from './admin/plan.js';
import { hasScenario } from './differential/scenario.js';
import type { GuestKind } from './guest.js';
import { faultsNamed } from './plan.js';
import { witnessFaultsNamed } from './witness/plan.js';

export interface Arguments extends GuestKind {
  readonly seed: number;
  /** The time limit, if any. */
  readonly minutes: number | undefined;
  readonly steps: number | undefined;
  /** The first step to run, for reproducing a failure without the earlier steps. */
  readonly from: number;
  /** Selects faults whose name contains this text. */
  readonly fault: string;
  /** Mixes the faults with administrative actions. */
  readonly admin: boolean;
  /** Runs the faults of a cluster with a witness. */
  readonly witness: boolean;
  /** Compares a tuned cluster with an untuned one. */
  readonly differential: boolean;
  /** Cuts the primary's power each time that `kemari status --check` passes. */
  readonly power_cuts: boolean;
  readonly pacemaker: '2.1' | '3.0';
  readonly json: boolean;
}

/** With flush=memory, a qcow2 image may lose its metadata when both hosts lose power. */
export const defaultFormat = (compare: boolean): GuestKind['format'] => (compare ? 'raw' : 'qcow2');

export async function parseArguments(words: readonly string[]): Promise<Arguments> {
  const given = await yargs([...words])
    .scriptName('npm run chaos --')
    .usage(
      '$0 [OPTION...]\n\nInjects random faults into a cluster that runs a protected guest under traffic.',
    )
    .options({
      seed: {
        type: 'number',
        describe: 'seed for the fault sequence',
        default: Date.now() % 100_000,
        defaultDescription: 'derived from the current time',
      },
      minutes: {
        type: 'number',
        describe: 'time limit; the current step always completes',
        defaultDescription: '10, or unlimited with --steps',
      },
      steps: { type: 'number', describe: 'number of steps to run' },
      from: { type: 'number', describe: 'number of the first step to run', default: 1 },
      disk: {
        choices: ['shared', 'replicated'] as const,
        describe: 'run a database workload with this disk mode',
      },
      format: {
        choices: ['qcow2', 'raw'] as const,
        describe: "format of the guest's disk; only qcow2 uses the storage daemon",
        defaultDescription: 'qcow2, or raw with --compare',
      },
      'power-cuts': {
        type: 'boolean',
        describe: "cut the primary's power whenever kemari status --check passes",
        default: true,
      },
      fault: { type: 'string', describe: 'run only steps whose name contains this text', default: '' },
      admin: {
        type: 'boolean',
        describe: 'mix the faults with pcs commands, on a cluster with storage and a quorum device',
        default: false,
      },
      compare: {
        type: 'boolean',
        describe: 'create the VM with sync_mode=compare and flush=memory',
        default: false,
      },
      witness: {
        type: 'boolean',
        describe:
          'add a witness and its faults; --disk then defaults to replicated, and shared adds the failover journal',
        default: false,
      },
      differential: {
        type: 'boolean',
        describe: 'fail if a tuned cluster loses a guest or a connection that an untuned one keeps',
        default: false,
      },
      pacemaker: {
        type: 'string',
        choices: ['2.1', '3.0'] as const,
        describe: "2.1 runs the nodes on this machine's Debian 12, and 3.0 on Debian 13",
        default: '2.1' as const,
      },
      json: { type: 'boolean', describe: 'print the result as JSON on the last line', default: false },
    })
    .check(
      ({
        seed,
        minutes,
        steps,
        from,
        fault,
        admin,
        compare,
        witness,
        disk,
        format,
        differential,
        pacemaker,
      }) => {
        if (differential && (admin || compare || witness || disk || format || pacemaker !== '2.1'))
          throw new Error(
            '--differential sets up its own clusters: combine it only with --seed, --minutes, --steps, --from, --fault and --json',
          );
        if (witness && (admin || compare))
          throw new Error('--witness cannot be combined with --admin or --compare');
        if (compare && (admin || disk === 'shared'))
          throw new Error('--compare cannot be combined with --admin or --disk shared');
        if (!Number.isSafeInteger(seed) || seed < 0 || seed > 100_000)
          throw new Error('--seed must be an integer from 0 to 100000');
        if (minutes !== undefined && !(minutes > 0)) throw new Error('--minutes must be greater than 0');
        if (steps !== undefined && (!Number.isSafeInteger(steps) || steps < 1))
          throw new Error('--steps must be a positive integer');
        if (!Number.isSafeInteger(from) || from < 1) throw new Error('--from must be a positive integer');
        const kind = { disk, format: format ?? defaultFormat(compare), compare };
        const faults = (witness ? witnessFaultsNamed : faultsNamed)(fault, kind);
        const isKnown = admin ? adminStepOf(seed, 1, fault, kind) : faults.length > 0;
        if (differential ? !hasScenario(seed, from, fault) : !isKnown)
          throw new Error(`--fault: no step name contains "${fault}"`);
        return true;
      },
    )
    .example('$0 --seed 17 --minutes 30', 'run seed 17 for 30 minutes')
    .example('$0 --seed 17 --from 12 --minutes 1', 'repeat seed 17 from step 12')
    .example(
      '$0 --disk shared --fault "power of the primary" --steps 100',
      'check database durability across 100 power failures',
    )
    .example('$0 --admin --pacemaker 3.0 --steps 50', 'run 50 faults and pcs commands on Pacemaker 3.0')
    .example('$0 --witness --steps 115', 'run every fault of a cluster with a witness at least once')
    .example('$0 --differential --steps 60', 'run 20 scenarios on each of three topologies')
    .example('$0 --fault lasting --steps 14', 'run each fault of an uplink, a bridge or a helper process')
    .strict()
    .version(false)
    .parse();
  const {
    minutes = given.steps === undefined ? 10 : undefined,
    steps,
    format = defaultFormat(given.compare),
  } = given;
  return { ...given, minutes, steps, format, power_cuts: given.powerCuts };
}
