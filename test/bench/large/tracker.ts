// Measures each tracker without a guest: the cost of a collection, by the size of the memory and the write rate.
import { join } from 'node:path';
import * as v from 'valibot';
import type { Reporter } from '../../demo/reporter.js';
import { PROJECT } from '../../lab/project.js';
import type { Arguments } from '../arguments.js';
import { obstacleOf } from '../machines/platform.js';
import { repeated } from '../measures/benchmark.js';
import type { BenchmarkRunner } from '../runner.js';
import { startNative } from '../testbed/native.js';
import type { Testbed } from '../testbed/testbed.js';
import {
  cellsOf,
  collectRound,
  collectionOf,
  recordCollectFigures,
  type Cell,
  type Collection,
} from './collections.js';
import type { Part } from './selection.js';

const NAME: Part = 'large-tracker';
const PRELOAD = join(PROJECT, 'dist/libkemari_qemu.so');

async function measureCell(testbed: Testbed, cell: Cell, rounds: number): Promise<Collection> {
  const options = ['--tracker', cell.tracker, '--gib', cell.gib, '--rate', cell.rate, '--preload', PRELOAD];
  const { ask, end } = await startNative(testbed, ['collect', ...options.map(String)]);
  return collectionOf(
    cell,
    await repeated(rounds, async () => v.parse(collectRound, await ask())).finally(end),
  );
}

export async function measureTrackers(
  testbed: Testbed,
  runner: BenchmarkRunner,
  { quick, settings }: Arguments,
  reporter: Reporter,
): Promise<void> {
  const obstacle = await obstacleOf({ accel: 'kvm', system: 'local' });
  if (obstacle !== undefined) {
    reporter.say(`skipping ${NAME}: ${obstacle}`);
    runner.results.missing(NAME, obstacle);
    return;
  }
  for (const cell of cellsOf(quick)) {
    const title = `${cell.tracker} alone, ${cell.gib} GiB, ${cell.rate} pages/s`;
    await runner.make({ name: NAME, title }, async ({ collections }) => {
      collections.push(await measureCell(testbed, cell, settings.rounds));
    });
  }
  recordCollectFigures(runner.results);
}
