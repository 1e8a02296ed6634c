// Measures what happens during a load: its cost, the reply times of other clients, and the engines' profile.
import { join } from 'node:path';
import { max, median, sum } from 'simple-statistics';
import type { Place } from '../../lab/place.js';
import { parseUsage } from '../testbed/engine.js';
import { LineReader } from '../testbed/line-reader.js';
import type { Pair } from '../testbed/pair.js';
import type { Testbed } from '../testbed/testbed.js';
import type { Round } from './outcome.js';

/** Ends an observation and returns its results. */
export type Stop = () => Promise<Partial<Round>>;
export type Protocol = 'echo' | 'postgres';

/** Starts a program that prints one line when it is ready, and another after EOF on stdin. */
async function startUntilEof(place: Place, command: readonly string[]): Promise<() => Promise<string>> {
  const { child } = await place.start(command);
  const lines = new LineReader(child.stdout, `${command.join(' ')} failed; see its error output above`);
  await lines.next();
  return async () => {
    child.stdin.end();
    return (await Promise.all([lines.next(), child]))[0];
  };
}

export async function watchReplies(testbed: Testbed, address: string, protocol: Protocol): Promise<Stop> {
  const stop = await startUntilEof(testbed.client, [join(testbed.run, 'probe'), address, protocol]);
  return async () => {
    const times_ms = (await stop()).split(' ').map((us) => Number(us) / 1000);
    return { reply_ms: median(times_ms), slowest_reply_ms: max(times_ms) };
  };
}

/** @param pids the processes whose CPU time counts */
export async function watchCost(
  testbed: Testbed,
  bytes: number,
  pids: Partial<Record<'qemu' | 'primary' | 'secondary', number>>,
  usesLink: boolean,
): Promise<Stop> {
  // The hosts share one PID namespace.
  const read = (...files: string[]) => testbed.host('n1').run(['cat', ...files]);
  const counters = Object.entries(pids).map(([name, pid]): [string, () => Promise<number>] => [
    `${name}_s_per_gib`,
    async () => parseUsage(await read(`/proc/${pid}/stat`, `/proc/${pid}/status`)).cpu_seconds * 2 ** 30,
  ]);
  const link = ['tx', 'rx'].map((way) => `/sys/class/net/sync/statistics/${way}_bytes`);
  if (usesLink) counters.push(['link_bytes', async () => sum((await read(...link)).split('\n').map(Number))]);
  const sample = () => Promise.all(counters.map(([, counter]) => counter()));
  const before = await sample();
  return async () => {
    const after = await sample();
    return Object.fromEntries(
      counters.map(([key], index) => [key, ((after[index] ?? NaN) - (before[index] ?? NaN)) / bytes]),
    );
  };
}

/** Samples both engines with perf, including their time in the kernel. */
export async function watchProfile(testbed: Testbed, { primary, secondary }: Pair): Promise<Stop> {
  const host = testbed.host('n1');
  const file = join(testbed.run, 'perf.data');
  const options = ['--quiet', '--no-buildid', '--event=cpu-clock', '--freq=2000', `--output=${file}`];
  const record = ['perf', 'record', ...options, `--pid=${primary.pid},${secondary.pid}`];
  const stop = await startUntilEof(host, [...record, '--', 'sh', '-c', 'echo; read _; echo']);
  return async () => {
    await stop();
    const samples = (await host.run(['perf', 'script', `--input=${file}`, '--fields=ip,sym'])).split('\n');
    const inAes = samples.filter((symbol) => /aesni|aes_hw|gcm|ghash/.test(symbol));
    if (inAes.length === 0)
      throw new Error('perf found no samples in AES; build the engine with its symbols');
    return { cpu_ratio: samples.length / inAes.length };
  };
}
