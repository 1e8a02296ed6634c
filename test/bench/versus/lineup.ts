// Boots one guest as each contender. All of Kemari's contenders share one protected guest and change its settings.
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { TuningChange } from '../../../src/engine/messages.js';
import { Fixture } from '../fixture.js';
import { measured } from '../rounds.js';
import type { Machine } from '../testbed/machine.js';
import type { Testbed } from '../testbed/testbed.js';
import { ColoGuest } from './colo.js';
import { COLO_TIMEOUTS_MS, REMUS_INTERVAL_MS, isColo, type Colo, type Contender } from './comparison.js';
import type { Entrant } from './compete.js';
import { shapeSyncLink, unshapeSyncLink } from './sync-link.js';

/**
 * A checkpoint during a load can make COLO time out on every later reply of that connection. This delay lets the
 * checkpoints that remain from the previous round pass first.
 */
const COLO_SETTLE_MS = 500;

export interface LineupOptions {
  readonly machine: Machine;
  readonly contenders: readonly Contender[];
  /** Runs once on each guest after it has booted. */
  readonly prepare: (address: string) => Promise<void>;
  readonly say: (text: string) => void;
}

export interface Guest extends Entrant {
  /** Runs a load. Throws if the guest is not protected afterwards, although it should be. */
  readonly checked: <T>(load: () => Promise<T>) => Promise<T>;
}

export interface Lineup {
  readonly fixture: Fixture;
  readonly guests: readonly Guest[];
  readonly end: () => Promise<void>;
}

/** Includes the allocation and the first copy of the follower's RAM. */
const FOLLOWER_TIMEOUT_MS = 60_000;

/** Changes both engines to compare mode, and waits until the follower runs. */
async function startFollower({ primary, secondary }: Fixture['pair']): Promise<void> {
  for (const { control } of [secondary, primary]) await control.configure({ sync_mode: 'compare' });
  const deadline = performance.now() + FOLLOWER_TIMEOUT_MS;
  while (!['running', 'ahead'].includes((await secondary.control.status()).follower ?? '')) {
    const { compare } = await primary.control.status();
    if (performance.now() > deadline) throw new Error(`no follower runs: ${JSON.stringify(compare)}`);
    await sleep(100);
  }
}

function kemariGuest({ testbed, pair, guarded }: Fixture, name: Contender, usual: TuningChange): Guest {
  const { control } = pair.primary;
  const isShaped = name.endsWith('-1gbit');
  const isCompare = name === 'kemari-compare';
  const isInterval = name.startsWith('remus-policy');
  return {
    ...{ ...guarded, name },
    resume: async () => {
      if (isShaped) await shapeSyncLink(testbed);
      if (isInterval) await control.configure({ sync_mode: 'interval', interval_ms: REMUS_INTERVAL_MS });
      if (isCompare) await startFollower(pair);
    },
    pause: async () => {
      if (isShaped) await unshapeSyncLink(testbed);
      if (isInterval || isCompare) await control.configure(usual);
      if (isCompare) await pair.secondary.control.configure(usual);
    },
    checked: async (load) => {
      const result = await load();
      const { state } = await control.status();
      if (state !== 'protected') throw new Error(`the guest is ${state} after the load, not protected`);
      return result;
    },
  };
}

/** COLO starts at its first round, and again after a failure, so that one load cannot affect its result in the next. */
function coloGuest(colo: ColoGuest, name: Colo): Guest {
  return {
    ...{ name, address: colo.address },
    resume: () => colo.resume(),
    pause: () => colo.pause(),
    restartIfStalled: () => Promise.resolve(false),
    checked: async (load) => {
      try {
        if (!colo.isStarted) await colo.start();
        await colo.setCompareTimeout(COLO_TIMEOUTS_MS[name]);
        await sleep(COLO_SETTLE_MS);
        const result = await load();
        await colo.assertProtected();
        return result;
      } catch (error) {
        const messages = await colo.lastMessages();
        await colo.end();
        throw messages.length === 0
          ? error
          : new Error(`QEMU printed "${messages.join('; ')}"`, { cause: error });
      }
    },
  };
}

const IDLE_DISK_BYTES = 16 << 20;

/** The layout has a disk, so a guest that runs from RAM gets an empty one. */
export async function withDisk({ run }: Testbed, machine: Machine): Promise<Machine> {
  if (machine.disk_mode !== undefined) return machine;
  const data_image = join(run, 'idle.img');
  await writeFile(data_image, Buffer.alloc(IDLE_DISK_BYTES));
  return { ...machine, disk_mode: 'replicated', data_image };
}

export async function bootLineup(testbed: Testbed, options: LineupOptions): Promise<Lineup> {
  const { contenders, prepare, say } = options;
  const usesDisk = options.machine.disk_mode !== undefined;
  const machine = await withDisk(testbed, options.machine);
  const fixture = await Fixture.set(testbed, machine, {
    ...{ sync_mode: undefined, withSolo: false, withoutMirror: true, say },
    ...(!usesDisk && { diskAnswers: () => Promise.resolve(true) }),
  });
  for (const subject of [fixture.plain, fixture.guarded])
    await measured(subject, ({ address }) => prepare(address));
  const { qemu_pid, tuning } = await fixture.pair.primary.status();
  const colo = new ColoGuest(testbed, { machine, like: qemu_pid ?? 0, prepare });
  const guests = contenders.map((name): Guest => {
    if (name === 'plain') return { ...fixture.plain, name, checked: (load) => load() };
    return isColo(name) ? coloGuest(colo, name) : kemariGuest(fixture, name, tuning);
  });
  const end = async (): Promise<void> => {
    await colo.end();
    await fixture.clear();
  };
  return { fixture, guests, end };
}
