// Compares rates under this build with those under the last release. Each protects its own guest, and they take turns.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { LAST_RELEASE, LAST_RELEASE_DIR, LAST_RELEASE_SCRIPT } from '../lab/last-release.js';
import { PROJECT } from '../lab/project.js';
import { assertProtected } from './heavy/cost.js';
import type { PreparedMachine } from './heavy/guests.js';
import type { Guest } from './heavy/programs.js';
import type { Results } from './report/results.js';
import { orderOf } from './rounds.js';
import { ratioInterval, ratios } from './statistics.js';
import { bootWithDisks } from './testbed/disks.js';
import type { Machine } from './testbed/machine.js';
import type { Pair } from './testbed/pair.js';
import type { Testbed } from './testbed/testbed.js';

export interface ReleaseLoad {
  readonly title: string;
  readonly unit: string;
  /** Measures one turn, including its warm-up. Returns one rate or several, by their titles. */
  readonly turn: (guest: Guest) => Promise<ReadonlyMap<string, number>>;
}

export interface ReleaseGuest extends PreparedMachine {
  readonly rounds: number;
  /** Receives the last release's guest before it is protected, so that a load can calibrate itself. */
  readonly loads: (unprotected: Guest) => Promise<readonly ReleaseLoad[]>;
}

export interface Context {
  readonly testbed: Testbed;
  readonly results: Results;
  readonly progress?: (text: string) => void;
}

export interface Rates {
  readonly release: number[];
  readonly current: number[];
}

export type Side = keyof Rates;

export const SIDES: readonly Side[] = ['release', 'current'];
export const LABELS: Readonly<Record<Side, string>> = {
  release: `release ${LAST_RELEASE}`,
  current: 'this build',
};

/** Returns the folder with the last release's engine. @throws if it has not been built */
export function releaseDist(): string {
  const dist = join(PROJECT, LAST_RELEASE_DIR, 'dist');
  if (!existsSync(dist)) throw new Error(`${dist} does not exist; run bash ${LAST_RELEASE_SCRIPT}`);
  return dist;
}

function variantOf(machine: Machine, side: Side): Machine {
  const { name, number } = machine;
  return side === 'release'
    ? { ...machine, name: `r${name}`, number: number + 6, dist: releaseDist() }
    : { ...machine, name: `c${name}`, number: number + 7 };
}

/** Records each rate under both builds, and the ratios of its rounds. Returns the median ratios. */
export function recordRatios(results: Results, unit: string, rates: ReadonlyMap<string, Rates>): number[] {
  return [...rates].map(([title, sides]) => {
    for (const side of SIDES) results.record(`${title}: ${LABELS[side]}`, unit, sides[side]);
    const ratio = ratios(sides.current, sides.release);
    const relative = { unit: `× ${LABELS.release}` };
    results.rows.push({ what: title, ...relative, guarded: ratio });
    const interval = ratioInterval(sides.current, sides.release);
    if (interval) results.rows.push({ what: `${title}: mean and its noise`, ...relative, guarded: interval });
    return ratio.median;
  });
}

/** A protected guest cannot be paused, so the report shows how much CPU time its engines took from the other's turn. */
async function takeTurns(
  { testbed, results, progress }: Context,
  pairs: Readonly<Record<Side, Pair>>,
  rounds: number,
  { title, unit, turn }: ReleaseLoad,
): Promise<number[]> {
  const rates = new Map<string, Rates>();
  const idle_percent: number[] = [];
  for (let round = 0; round < rounds; round += 1) {
    for (const side of orderOf(SIDES, round)) {
      progress?.(`(${title}, round ${round + 1} of ${rounds}: ${LABELS[side]})`);
      const { address, primary } = pairs[side];
      const idle = pairs[side === 'release' ? 'current' : 'release'];
      const { result, window } = await idle.idleDuring(() => turn({ testbed, address }));
      assertProtected(await primary.status());
      idle_percent.push(100 * (window.primary_cpu + window.secondary_cpu));
      for (const [name, rate] of result) {
        const sides = rates.get(name) ?? { release: [], current: [] };
        sides[side].push(rate);
        rates.set(name, sides);
      }
    }
  }
  const medians = recordRatios(results, unit, rates);
  results.record(`${title}: engines of the idle guest`, '% of a CPU', idle_percent);
  return medians;
}

/** Returns the lowest median ratio among the guest's loads. */
export async function worstReleaseRatio(context: Context, guest: ReleaseGuest): Promise<number> {
  const { testbed, results, progress } = context;
  const booted: Pair[] = [];
  const boot = async (side: Side): Promise<Pair> => {
    const pair = await bootWithDisks(testbed, variantOf(guest.machine, side));
    booted.push(pair);
    await guest.prepare({ testbed, address: pair.address });
    return pair;
  };
  try {
    progress?.('(booting and preparing both guests)');
    const boots = [boot('release'), boot('current')] as const;
    // After a failure, the other guest must have booted before it can be stopped.
    await Promise.allSettled(boots);
    const [release, current] = await Promise.all(boots);
    const loads = await guest.loads({ testbed, address: release.address });
    await Promise.all(booted.map((pair) => pair.protect()));
    results.accel = (await current.primary.status()).accel;
    const medians: number[] = [];
    for (const load of loads)
      medians.push(...(await takeTurns(context, { release, current }, guest.rounds, load)));
    return Math.min(...medians);
  } finally {
    for (const pair of booted) await pair.end();
  }
}
