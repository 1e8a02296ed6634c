// Drives the programs that write to a guest's memory: the synthetic writer, a JVM and Redis.
import { setTimeout as sleep } from 'node:timers/promises';
import { waitFor } from '../../lab/wait-for.js';
import { SERVICE_PORT, sendCommands } from '../loads.js';
import { repeated } from '../measures/benchmark.js';
import type { Settings } from '../settings.js';
import type { Testbed } from '../testbed/testbed.js';

export interface Guest {
  readonly testbed: Testbed;
  readonly address: string;
}

export interface Program {
  /** Whether each operation writes one page, and `steps` of computation between operations set the rate. */
  readonly isCalibrated: boolean;
  /** Starts the load, and returns the function that stops it. */
  readonly start: (guest: Guest, steps: number) => Promise<() => Promise<unknown>>;
  /** Reads the operation counter at once, and after each round. */
  readonly counts: (guest: Guest, settings: Settings) => ReturnType<typeof sendCommands>;
}

const JVM_PORT = 7002;
const JVM_TIMEOUT_MS = 300_000;
const [REDIS_KEYS, REDIS_BATCH_KEYS, REDIS_VALUE_BYTES] = [2_000_000, 100_000, 32];
/** Creates one batch of the keys that redis-benchmark uses. */
const REDIS_FILL = `local value = string.rep('x', ${REDIS_VALUE_BYTES})
  for key = ARGV[1], ARGV[1] + ${REDIS_BATCH_KEYS - 1} do redis.call('SET', string.format('key:%012d', key), value) end`;

async function tell({ testbed, address }: Guest, port: number, ...lines: string[]) {
  const replies = await sendCommands(testbed, `${address}:${port}`, lines);
  if (replies.some(({ number }) => number < 0))
    throw new Error(`the guest at ${address} rejected "${lines.join('; ')}"`);
  return replies;
}

/** Reads a counter with a one-line request, whose reply ends with the number. */
export function counter(port: number, request: string): Program['counts'] {
  return (guest, { rounds, measured_ms }) => {
    const later = Array.from({ length: rounds }, () => [`sleep:${measured_ms}`, request]);
    return tell(guest, port, request, ...later.flat());
  };
}

/** Starts a load generator on the client, and returns the function that stops it. */
export async function startClient(
  testbed: Testbed,
  name: string,
  command: readonly string[],
): ReturnType<Program['start']> {
  const untilEof = ['bash', '-c', '"$@" >/dev/null & read -r; kill $!', name];
  const { child } = await testbed.client.start([...untilEof, ...command]);
  return async () => {
    child.stdin.end();
    if ((await child).failed) throw new Error(`${name} exited early; see its error output above`);
  };
}

/** A load with the protocol of test/guests/small/pool.h. */
export function writer(command: string, port = SERVICE_PORT): Program {
  return {
    isCalibrated: true,
    start: async (guest, steps) => {
      await tell(guest, port, `${command} ${steps}`);
      return () => tell(guest, port, 'rest');
    },
    counts: counter(port, 'written'),
  };
}

export async function fillPool(guest: Guest, mib: number): Promise<void> {
  await tell(guest, SERVICE_PORT, `pool ${mib}`);
}

export const JVM = writer('allocate', JVM_PORT);

export async function awaitJvm(guest: Guest): Promise<void> {
  await waitFor(`the JVM at ${guest.address}`, () => tell(guest, JVM_PORT, 'written'), {
    timeout_ms: JVM_TIMEOUT_MS,
    interval_ms: 1000,
  });
}

function redisCommand({ testbed, address }: Guest, ...words: string[]): Promise<string> {
  return testbed.client.run(['redis-cli', '-e', '-h', address, ...words]);
}

export async function fillRedis(guest: Guest): Promise<void> {
  for (let key = 0; key < REDIS_KEYS; key += REDIS_BATCH_KEYS)
    await redisCommand(guest, 'EVAL', REDIS_FILL, '0', String(key));
}

/** Overwrites random keys. Deep pipelines keep Redis busy while its replies wait for a checkpoint. */
export const REDIS: Program = {
  isCalibrated: false,
  start: ({ testbed, address }) => {
    const load = ['-t', 'set', '-r', REDIS_KEYS, '-d', REDIS_VALUE_BYTES, '-c', 16, '-P', 64, '-n', 2e9];
    return startClient(testbed, 'redis-benchmark', ['redis-benchmark', '-h', address, ...load.map(String)]);
  },
  counts: (guest, { rounds, measured_ms }) =>
    repeated(rounds + 1, async (round) => {
      if (round > 0) await sleep(measured_ms);
      const count = /cmdstat_set:calls=(\d+)/.exec(await redisCommand(guest, 'INFO', 'commandstats'));
      return { at_us: performance.now() * 1000, number: Number(count?.[1]) };
    }),
};
