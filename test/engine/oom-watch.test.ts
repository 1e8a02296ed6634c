import { expect, test } from 'vitest';
import { AgentError } from '../../src/common/error.js';
import { engineExitError } from '../../src/engine/exit-reason.js';
import { OomWatch } from '../../src/engine/oom-watch.js';

const KILLED = engineExitError({ signal: 'SIGKILL' }, undefined);

test.each([
  [KILLED, /OOM killer ended the engine/],
  [engineExitError({}, undefined), /OOM killer ended the engine/],
  [new AgentError('engine-failed', 'QEMU (pid 7) was killed by signal 9'), /OOM killer ended QEMU/],
  [new AgentError('engine-failed', 'QEMU (pid 7) was killed by signal 11'), /signal 11/],
  [engineExitError({ signal: 'SIGSEGV' }, undefined), /SIGSEGV/],
])('after an OOM kill, %s', (loss, expected) => {
  let kills = 3;
  const watch = new OomWatch(() => kills, 0);
  expect(watch.explain(loss)).toBe(loss);
  kills += 1;
  expect(watch.explain(loss).message).toMatch(expected);
});

test('an OOM kill stops counting when the engine has outlived it', () => {
  let kills = 0;
  const watch = new OomWatch(() => kills, 0);
  kills += 1;
  watch.seeAlive(20_000);
  expect(watch.explain(KILLED)).not.toBe(KILLED);
  watch.seeAlive(40_000);
  expect(watch.explain(KILLED)).toBe(KILLED);
});
