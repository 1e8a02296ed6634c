import { existsSync, readFileSync } from 'node:fs';
import { execa } from 'execa';
import { expect, test } from 'vitest';
import { identify } from '../../src/common/process-identity.js';
import { withPriorityBoost } from '../../src/engine/priority-boost.js';
import { waitFor } from '../lab/wait-for.js';

const TIMEOUT = { timeout_ms: 60_000 };

test('a promotion raises the CPU priority temporarily', async () => {
  const child = execa('sleep', ['600'], { detached: true, reject: false });
  try {
    const engine = identify(child.pid ?? 0);
    if (!engine) throw new Error('sleep was not started');
    const file = `/proc/${engine.pid}/autogroup`;
    // The promotion must also succeed on a kernel without autogroups.
    const share = () =>
      existsSync(file) ? readFileSync(file, 'utf8').replace(/^.* /, '').trim() : undefined;
    const [first, equal] = existsSync(file) ? ['-15', '0'] : [undefined, undefined];
    expect(await withPriorityBoost(engine, () => Promise.resolve(share()))).toBe(first);
    await waitFor('the priority to be reset', () => share() === equal, TIMEOUT);
    await expect(withPriorityBoost(engine, () => Promise.reject(new Error('refused')))).rejects.toThrow(
      'refused',
    );
    await waitFor('the priority to be reset after a failed promotion', () => share() === equal, TIMEOUT);
  } finally {
    child.kill('SIGKILL');
    await child;
  }
});
