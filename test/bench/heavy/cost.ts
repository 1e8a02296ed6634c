// Measures what the replication of a load costs: link bytes, and the CPU time of each thread.
import { sum } from 'simple-statistics';
import type { Pair, Window } from '../testbed/pair.js';
import type { Testbed } from '../testbed/testbed.js';
import type { Cost, ThreadTime } from './outcome.js';

/** Prints "PID TID NANOSECONDS NAME" for each thread. A thread may exit meanwhile. */
const LIST_THREADS = `for pid; do for task in /proc/$pid/task/*; do
  read -r ns _ <$task/schedstat && read -r name <$task/comm && echo $pid \${task##*/} $ns "$name"
done; done; true`;

async function sample(testbed: Testbed, pids: readonly number[]) {
  // The hosts share one PID namespace.
  const text = await testbed.host('n1').run(['bash', '-c', LIST_THREADS, 'threads', ...pids.map(String)]);
  return [...text.matchAll(/^(\d+) (\d+) (\d+) (.*)$/gm)].map(([, pid, id, ns, name = '']) => ({
    pid: Number(pid),
    id,
    name,
    us: Number(ns) / 1000,
  }));
}

export function total_us(threads: readonly ThreadTime[]): number {
  return sum(threads.map(({ us }) => us));
}

export function assertProtected({ state }: Window['status']): void {
  if (state !== 'protected') throw new Error(`the guest is ${state} after the load, not protected`);
}

/** @throws if the guest is not protected after `load` */
export async function costDuring<T>(
  testbed: Testbed,
  pair: Pair,
  load: () => Promise<T>,
): Promise<{ result: T; window: Window; cost: Cost }> {
  const qemu = (await pair.primary.status()).qemu_pid ?? 0;
  const pids = [qemu, pair.primary.pid, pair.secondary.pid];
  const {
    result: [before, result, after],
    window,
  } = await pair.during(
    async () => [await sample(testbed, pids), await load(), await sample(testbed, pids)] as const,
  );
  const { pages, bytes, seconds, status } = window;
  assertProtected(status);
  const threadsOf = (process: number): ThreadTime[] =>
    after
      .filter(({ pid }) => pid === process)
      .map(({ id, name, us }) => ({
        name,
        us: (us - (before.find((one) => one.id === id)?.us ?? 0)) / pages,
      }))
      .toSorted((a, b) => b.us - a.us);
  const cost = {
    pages_per_second: pages / seconds,
    bytes_per_page: bytes / pages,
    codec: status.encoding,
    qemu_us: total_us(threadsOf(qemu)),
    primary: threadsOf(pair.primary.pid),
    secondary: threadsOf(pair.secondary.pid),
  };
  return { result, window, cost };
}
