// The durations that grow with guest RAM, at 1, 4 and 8 GiB. docs/reference/resource.md derives the operation timeouts from them.
import { monotonic } from '../../../src/common/clock.js';
import type { StandaloneBenchmark } from '../measures/benchmark.js';
import { BenchEngine } from '../testbed/engine.js';
import { SMALL, addressOf, specOf, type Machine } from '../testbed/machine.js';
import { guestIsUp } from '../testbed/pair.js';
import type { Testbed } from '../testbed/testbed.js';

const SIZES_GIB = [1, 4, 8];
const TIMEOUT_MS = 120_000;

/** Takes one guest through its life, and passes each duration to `note`. */
async function oneLife(
  testbed: Testbed,
  machine: Machine,
  note: (step: string, ms: number) => void,
): Promise<void> {
  const timed = async <T>(step: string, work: () => Promise<T>): Promise<T> => {
    const began = monotonic();
    const result = await work();
    note(step, monotonic() - began);
    return result;
  };
  const start = async (host: 'n1' | 'n2') =>
    await BenchEngine.start(testbed, host, await specOf({ machine, host, run: testbed.run }));
  const first = await timed('start', () => start('n1'));
  await timed('cold promote', () => first.promote('cold', 1));
  await guestIsUp(testbed, addressOf(machine.number));
  const second = await start('n2');
  await timed('initial sync', () => first.reached('protected'));
  const outcome = await timed('demote with role reversal', () => first.control.demote(TIMEOUT_MS, 2));
  if (outcome !== 'swapped') throw new Error(`the demotion ended as ${outcome}, without a role reversal`);
  await second.promote('hot', 2);
  const { qemu_pid } = await second.reached('protected');
  await timed('QEMU crash until the engine reports it', async () => {
    const reported = new Promise((resolve) => {
      void second.control.subscribe(({ event }) => {
        if (event === 'fatal') resolve(undefined);
      }, resolve);
    });
    await second.status();
    await testbed.host('n2').run(['kill', '-KILL', String(qemu_pid)]);
    await reported;
  });
  await second.exited();
  await first.promote('hot', 3);
  await timed('stop until all memory is free', async () => {
    await first.control.stop();
    await first.exited();
  });
  for (const engine of [first, second]) engine.control.close();
}

export const ramTimes: StandaloneBenchmark = {
  name: 'ram-times',
  title: 'operations on guests of 1, 4 and 8 GiB (needs 18 GiB)',
  on: 'nothing',
  onlyByName: true,
  async run(testbed, settings, results) {
    const times = new Map<string, number[]>();
    for (let round = 0; round < settings.disk_rounds; round += 1) {
      for (const gib of SIZES_GIB) {
        await oneLife(
          testbed,
          { ...SMALL, name: 'sized', number: 80, memory_mib: gib * 1024 },
          (step, ms) => {
            const what = `${step}, ${gib} GiB`;
            times.set(what, [...(times.get(what) ?? []), ms]);
          },
        );
      }
    }
    for (const what of [...times.keys()].sort()) results.record(what, 'ms', times.get(what) ?? []);
  },
};
