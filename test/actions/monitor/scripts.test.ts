import { setImmediate } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { runScripts } from '../../../src/actions/monitor/scripts.js';
import { monotonic } from '../../../src/common/clock.js';
import { limits } from '../../../src/common/limits.js';

const TIMEOUT_MS = 3_000;

test('a script that succeeds during a stall of the monitor has passed', async () => {
  // The timers run next, before the event loop polls for the script's exit.
  await setImmediate();
  const result = runScripts('monitor_scripts', ['/bin/true'], process.env, monotonic() + TIMEOUT_MS);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, TIMEOUT_MS + 2 * limits.script_end_ms);
  expect(await result).toEqual({ outcome: 'passed' });
}, 30_000);
