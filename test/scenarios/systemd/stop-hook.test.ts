// Stops Pacemaker under systemd while the guest has no replica. faults/stalls.test.ts covers a peer that takes one.
import { join } from 'node:path';
import { execa } from 'execa';
import { beforeAll, expect, test } from 'vitest';
import { PROJECT } from '../../lab/project.js';

const TIMEOUT_S = 3000;

let lines: string[];
const journal = (name: string) => lines.filter((line) => line.startsWith(`${name}=`)).join('\n');

beforeAll(
  async () => {
    const job = ['--timeout', String(TIMEOUT_S), '--', 'bash', 'test/host-vm/systemd/stop-hook.sh'];
    const env = { KEMARI_HOST_VM: join(PROJECT, 'cache/host-vm-systemd') };
    const { stdout } = await execa('bash', ['test/host-vm/run.sh', ...job], { cwd: PROJECT, env });
    console.log(stdout);
    lines = stdout.split('\n');
  },
  (TIMEOUT_S + 60) * 1000,
);

test.for(['update', 'poweroff'])(
  '%s: Pacemaker gets its signal only after a bounded wait for a replica',
  (name) => {
    expect(journal(name)).toMatch(
      /waiting up to 5 s for a replica of vm1[^]*no replica of vm1 after[^]*Caught 'Terminated'/,
    );
  },
);

test('the restart of a crashed Pacemaker does not wait', () => {
  expect(journal('crash')).toContain('Main process exited');
  expect(journal('crash')).not.toContain('waiting');
});
