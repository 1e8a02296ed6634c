import { setImmediate } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { runScripts } from '../../../src/actions/monitor/scripts.js';
import { monotonic } from '../../../src/common/clock.js';
import { limits } from '../../../src/common/limits.js';

const TIMEOUT_MS = 3_000;

test.for([
  ['/bin/true', 'passed'],
  ['/bin/false', 'failed'],
  ['/nowhere/script', 'error'],
] as const)(
  '%s keeps its result if it exits during a stall of the monitor',
  { timeout: 30_000 },
  async ([script, outcome]) => {
    // The timers run next, before the event loop polls for the script's exit.
    await setImmediate();
    const result = runScripts('monitor_scripts', [script], process.env, monotonic() + TIMEOUT_MS);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, TIMEOUT_MS + 2 * limits.script_end_ms);
    expect(await result).toMatchObject({ outcome });
  },
);
