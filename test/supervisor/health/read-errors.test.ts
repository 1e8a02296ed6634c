import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { EngineStatus } from '../../../src/engine/messages.js';
import { ReadErrors } from '../../../src/supervisor/health/read-errors.js';

const engine = (engine_id: string, replica_read_errors: number) =>
  ({ engine_id, replica_read_errors, ram_mismatches: 7, peer: { node: 'n1' } }) as EngineStatus;

test('a read error stays a hazard across restarts, until the report is cleared', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-read-errors-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const afterRestart = async (status: EngineStatus) => {
    const errors = new ReadErrors(folder);
    await errors.see(status);
    return errors.problem('n2');
  };
  expect(await afterRestart(engine('a', 0))).toBeUndefined();
  expect((await afterRestart(engine('b', 1)))?.cause).toEqual({ code: 'replica-unreadable' });
  expect((await afterRestart(engine('b', 1)))?.reason).toMatch(/^1 read of a replicated disk .* on n2/);
  expect((await afterRestart(engine('c', 2)))?.reason).toMatch(/^3 reads/);
  expect(await new ReadErrors(folder).clear()).toBe(3);
  expect(await afterRestart(engine('c', 2))).toBeUndefined();
});
