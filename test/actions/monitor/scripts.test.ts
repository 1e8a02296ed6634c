import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { setImmediate } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { runScripts } from '../../../src/actions/monitor/scripts.js';
import { monotonic } from '../../../src/common/clock.js';
import { limits } from '../../../src/common/limits.js';
import { identify } from '../../../src/common/process-identity.js';
import { eventually } from '../../fixtures/eventually.js';

const TIMEOUT_MS = 3_000;

test.for([
  ['/bin/true', 'passed'],
  ['/bin/false', 'stalled'],
  ['/nowhere/script', 'error'],
] as const)(
  '%s counts as %s if it exits during a stall of the monitor',
  { timeout: 30_000 },
  async ([script, outcome]) => {
    // The timers run next, before the event loop polls for the script's exit.
    await setImmediate();
    const result = runScripts('monitor_scripts', [script], process.env, monotonic() + TIMEOUT_MS);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, TIMEOUT_MS + 2 * limits.script_end_ms);
    expect(await result).toMatchObject({ outcome });
  },
);

test.for([
  [0, { outcome: 'passed' }],
  [3, { outcome: 'failed', message: expect.stringMatching(/failed \(exit 3\): last words$/) as string }],
] as const)(
  'exit code %i counts at once, and a child that holds the output is killed',
  async ([code, result]) => {
    const folder = await mkdtemp('/tmp/kemari-script-');
    onTestFinished(() => rm(folder, { recursive: true }));
    const script = `${folder}/script`;
    await writeFile(script, `#!/bin/sh\nsleep 600 &\necho $! >$0.pid\necho last words\nexit ${code}\n`, {
      mode: 0o755,
    });
    // The deadline lies beyond the test's own timeout.
    expect(await runScripts('monitor_scripts', [script], process.env, monotonic() + 600_000)).toEqual(result);
    const pid = Number(await readFile(`${script}.pid`, 'utf8'));
    await eventually('the child exits', () => identify(pid) === undefined);
  },
);
