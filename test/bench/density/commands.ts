// Times each command with one VM, with ten times its history and backups, or with twenty VMs.
import { appendFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Results } from '../report/results.js';
import type { Settings } from '../settings.js';
import { CHANGES, DRILL, WHILE_RUNNING, WHILE_STOPPED, type CommandLine } from './command-lines.js';
import { defineSpare, fillHistories, prepareNodes, stockBackups } from './command-stock.js';
import { FULL_HOST_GUESTS, growAndTune, RARE_MONITORS } from './gaps.js';
import { WAIT, withTunedPair, type TunedFleet } from './tuned-fleet.js';

interface Stage {
  readonly title: string;
  readonly grow?: (fleet: TunedFleet) => Promise<void>;
  readonly events_per_kind: number;
  readonly backups_per_vm: number;
}

function addGuests(fleet: TunedFleet): Promise<void> {
  fleet.operations = RARE_MONITORS;
  return fleet.growTunedTo(FULL_HOST_GUESTS);
}

const USUAL: Stage = {
  title: 'one VM',
  grow: (fleet) => growAndTune(fleet, 1),
  events_per_kind: 5,
  backups_per_vm: 14,
};
export const TENFOLD_RECORDS: Stage = { title: 'tenfold records', events_per_kind: 50, backups_per_vm: 140 };
export const TWENTY_VMS: Stage = {
  title: 'twenty VMs',
  grow: addGuests,
  events_per_kind: 50,
  backups_per_vm: 1,
};

interface Duration {
  readonly elapsed_s: number;
  /** That of the command and its children, without the daemons that answer it. */
  readonly cpu_s: number;
}

class Stopwatch {
  /** The commands that did not do their work. A run takes long, so it continues after them. */
  readonly failures: string[] = [];
  readonly #fleet: TunedFleet;
  readonly #results: Results;
  readonly #progress: (text: string) => void;

  constructor(fleet: TunedFleet, results: Results, progress: (text: string) => void) {
    this.#fleet = fleet;
    this.#results = results;
    this.#progress = progress;
  }

  /** Records each command, with and without `--json`. */
  async record(title: string, node: string, commands: readonly CommandLine[], rounds: number): Promise<void> {
    for (const { line: plain, has_json, exit_codes } of commands)
      for (const line of has_json ? [plain, `${plain} --json`] : [plain]) {
        this.#progress(`(${title}: ${line})`);
        const runs: Duration[] = [];
        for (let round = 0; round < rounds; round += 1)
          runs.push(...(await this.#run(node, line, exit_codes)));
        if (runs.length < rounds) continue;
        const [elapsed_s, cpu_s] = [runs.map((run) => run.elapsed_s), runs.map((run) => run.cpu_s)];
        this.#results.record(`${title}: ${line}`, 's', elapsed_s);
        this.#results.record('its CPU time', 's', cpu_s);
      }
  }

  /** Returns no duration if the command has failed. Appends its output to commands.log. */
  async #run(node: string, line: string, exit_codes: readonly number[]): Promise<Duration[]> {
    const { lab } = this.#fleet;
    const timed = ['bash', '-c', `TIMEFORMAT='%R %U %S'; time kemari ${line}`];
    const { exit_code, stdout, stderr } = await lab.exec(node, timed, WAIT);
    await appendFile(join(lab.run, 'commands.log'), `${node}# kemari ${line}\n${stdout}\n${stderr}\n`);
    if (exit_code === undefined || !exit_codes.includes(exit_code)) {
      this.failures.push(`kemari ${line} exited with ${exit_code ?? 'a signal'}`);
      return [];
    }
    const [elapsed_s = NaN, user_s = NaN, system_s = NaN] = stderr.split(/\s/).slice(-3).map(Number);
    return [{ elapsed_s, cpu_s: user_s + system_s }];
  }
}

async function primaryOfFirst(fleet: TunedFleet): Promise<string> {
  const [first] = await fleet.ready();
  if (!first) throw new Error('the cluster has no VM');
  return first.primary;
}

/** Measures the usual case first, and then `stage` on the same cluster. */
export async function measureCommands(
  stage: Stage,
  { density_rounds: rounds }: Settings,
  results: Results,
  progress: (text: string) => void,
): Promise<void> {
  await withTunedPair(async (fleet) => {
    const stopwatch = new Stopwatch(fleet, results, progress);
    await prepareNodes(fleet.lab);
    for (const { title, grow, events_per_kind, backups_per_vm } of [USUAL, stage]) {
      progress(`(${title}: preparing)`);
      await grow?.(fleet);
      await stockBackups(fleet, backups_per_vm);
      await fillHistories(fleet, events_per_kind);
      const node = await primaryOfFirst(fleet);
      const pcs = (verb: string): Promise<string> =>
        fleet.lab.node(node).run(['pcs', 'resource', verb, 'vm1-clone', '--wait'], WAIT);
      const undefine = await defineSpare(fleet.lab, node);
      await stopwatch.record(title, node, WHILE_RUNNING, rounds);
      await undefine();
      await pcs('disable');
      await stopwatch.record(title, node, WHILE_STOPPED, rounds);
      await pcs('enable');
      await stopwatch.record(title, await primaryOfFirst(fleet), CHANGES, rounds);
      await stopwatch.record(title, await primaryOfFirst(fleet), [DRILL], 1);
    }
    results.accel = await fleet.accel();
    if (stopwatch.failures.length > 0) throw new Error([...new Set(stopwatch.failures)].join('; '));
  });
}
