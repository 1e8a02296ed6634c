// The remedies that `kemari status` gives for an image that is locked on NFS version 3.
import { execa } from 'execa';
import { expect, test } from 'vitest';
import { PROJECT } from '../../lab/project.js';

test("a dead host's lock stays until that host starts or the server restarts", async () => {
  const args = [
    'test/host-vm/run.sh',
    '--memory',
    '768',
    '--timeout',
    '280',
    '--',
    'bash',
    'test/scenarios/nfs/stale-lock.sh',
  ];
  const { stdout } = await execa('bash', args, { cwd: PROJECT });
  expect(stdout.match(/^[a-z ]+: (?:free|locked)/gm)).toEqual([
    'dead: locked',
    'host started: free',
    'dead again: locked',
    'server restarted: free',
    'live client: free',
  ]);
});
