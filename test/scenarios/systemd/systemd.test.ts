// Runs a VM under Pacemaker in a host VM that boots systemd.
import { join } from 'node:path';
import { execa } from 'execa';
import { beforeAll, expect, test } from 'vitest';
import { PROJECT } from '../../lab/project.js';

const TIMEOUT_S = 3000;
const SCOPE = '/machine.slice/kemari-vm1.scope';

let lines: string[];
const values = (name: string) =>
  lines.filter((line) => line.startsWith(`${name}=`)).map((line) => line.slice(name.length + 1));

beforeAll(
  async () => {
    const job = ['--timeout', String(TIMEOUT_S), '--', 'bash', 'test/host-vm/systemd/scope.sh'];
    const env = { KEMARI_HOST_VM: join(PROJECT, 'cache/host-vm-systemd') };
    const { stdout } = await execa('bash', ['test/host-vm/run.sh', ...job], { cwd: PROJECT, env });
    console.log(stdout);
    lines = stdout.split('\n');
  },
  (TIMEOUT_S + 60) * 1000,
);

test('the supervisor, the engine and an unprivileged QEMU run in the scope of the VM', () => {
  expect(values('started')).toEqual([SCOPE]);
  expect(values('qemu_capabilities')).toEqual(['0000000000000000']);
  expect(values('DelegateControllers')).toEqual(['']);
});

test('a replacement supervisor joins the scope', () => {
  expect(values('replaced')).toEqual([SCOPE]);
});

test('Pacemaker survives an OOM kill of QEMU and restarts the instance', () => {
  expect(values('OOMPolicy')).toEqual(['continue']);
  expect(values('oom_kills')).toEqual(['1']);
  expect(values('pacemaker_restarted')).toEqual(['0']);
  expect(values('restarted')).toEqual([SCOPE]);
});

test('a secondary stops cleanly with its scope, which stops before the network', () => {
  expect(values('sigterm')).toEqual(['stopped']);
  expect(values('After').join(' ')).toContain('network.target');
});

test('at host shutdown Pacemaker stops the VM, and systemd does not', () => {
  expect(values('Before').join(' ')).toContain('pacemaker.service');
  const journal = values('shutdown').join('\n');
  expect(journal).toMatch(/Stopping pacemaker[^]*stop operation for vm1 on n1: ok[^]*Stopped pacemaker/i);
  expect(journal).not.toContain('Stopping kemari-vm1.scope');
});
