// Runs the stages of one suite, and overlaps those that only compute with those that mostly wait.
import { join } from 'node:path';
import { execa } from 'execa';
import { PROJECT } from '../lab/project.js';
import type { Count } from './tally.js';

/** Runs a command in a directory of the repository. */
export type Run = (
  command: readonly string[],
  directory?: string,
) => Promise<{ ok: boolean; output: string }>;

/**
 * `background` stages have no deadlines, so they run at low priority while the `foreground` stages run. `exclusive`
 * stages run after both, because they have short deadlines and need Cargo's build directory.
 */
export type Lane = 'background' | 'foreground' | 'exclusive';

export interface Stage {
  readonly name: string;
  readonly lane: Lane;
  readonly run: (run: Run) => Promise<Count>;
  /** A file that also receives the output. */
  readonly log?: string;
}

export type Result = Count & { readonly name: string };

export const elapsedSeconds = () => Math.round(process.uptime());

/** The shell merges stderr into stdout, which preserves the order of the lines. */
async function execute(command: readonly string[], directory: string, is_shown: boolean, log?: string) {
  const shown = is_shown ? (['inherit'] as const) : [];
  const logged = log === undefined ? [] : [{ file: log, append: true }];
  const { failed, stdout } = await execa('bash', ['-c', 'exec "$@" 2>&1', 'bash', ...command], {
    cwd: join(PROJECT, directory),
    stdin: 'ignore',
    stdout: ['pipe', ...shown, ...logged],
    reject: false,
  });
  return { ok: !failed, output: stdout };
}

async function runInForeground({ name, run, log }: Stage): Promise<Result> {
  console.log(`\n=== ${name} (${elapsedSeconds()} s)`);
  return { name, ...(await run((command, directory = '.') => execute(command, directory, true, log))) };
}

/** Runs a stage at normal priority, and writes its output only to its log. */
export async function runQuietly({ name, run, log }: Stage): Promise<Result> {
  return { name, ...(await run((command, directory = '.') => execute(command, directory, false, log))) };
}

async function runInBackground({ name, run, log }: Stage): Promise<{ result: Result; output: string }> {
  const start_s = elapsedSeconds();
  const outputs: string[] = [];
  const count = await run(async (command, directory = '.') => {
    const result = await execute(['nice', ...command], directory, false, log);
    outputs.push(result.output);
    return result;
  });
  const header = `\n=== ${name} (in the background, ${start_s} s to ${elapsedSeconds()} s)`;
  return { result: { name, ...count }, output: [header, ...outputs].join('\n') };
}

/** Each lane runs its stages in order. The output of background stages follows that of the foreground stages. */
export async function runStages(stages: readonly Stage[]): Promise<Result[]> {
  const inLane = (lane: Lane) => stages.filter((stage) => stage.lane === lane);
  let previous: Promise<unknown> = Promise.resolve();
  const background = inLane('background').map((stage) => {
    const finished = previous.then(() => runInBackground(stage));
    previous = finished;
    return finished;
  });

  const results: Result[] = [];
  for (const stage of inLane('foreground')) results.push(await runInForeground(stage));
  for (const finished of background) {
    const { result, output } = await finished;
    console.log(output);
    results.push(result);
  }
  for (const stage of inLane('exclusive')) results.push(await runInForeground(stage));
  return results;
}
