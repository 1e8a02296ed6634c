import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { EngineStatus } from '../../../src/engine/messages.js';
import { RamMismatches } from '../../../src/supervisor/health/ram-mismatches.js';

const engine = (engine_id: string, ram_mismatches: number) =>
  ({ engine_id, ram_mismatches, peer: { node: 'n2' } }) as EngineStatus;

test('each page counts once across restarts of the supervisor and the engine, until the report is cleared', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-mismatches-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const afterRestart = async (status: EngineStatus) => {
    const mismatches = new RamMismatches(folder);
    await mismatches.see(status);
    return mismatches.problem('n1')?.reason;
  };
  expect(await afterRestart(engine('a', 0))).toBeUndefined();
  expect(await afterRestart(engine('a', 2))).toMatch(/^2 pages of RAM differed between n1 and n2/);
  expect(await afterRestart(engine('a', 2))).toMatch(/^2 pages/);
  expect(await afterRestart(engine('b', 1))).toMatch(/^3 pages/);
  expect(await new RamMismatches(folder).clear()).toBe(3);
  expect(await afterRestart(engine('b', 1))).toBeUndefined();
  expect(await afterRestart(engine('b', 2))).toMatch(/^1 page /);
});

test('an unwritable directory does not hide a mismatch', async () => {
  const mismatches = new RamMismatches('/dev/null');
  await expect(mismatches.see(engine('a', 1))).rejects.toThrow('ENOTDIR');
  expect(mismatches.problem('n1')?.cause).toEqual({ code: 'ram-mismatch' });
});
