// `kemari selftest` from the .deb, and under nested KVM.
import { join } from 'node:path';
import { execa } from 'execa';
import { beforeAll, describe, expect, test } from 'vitest';
import type { Report } from '../../../src/selftest/report.js';
import { PROJECT } from '../../lab/project.js';
import { VERSION, temporaryFolder } from '../packages/workspace.js';
import { KEMARI, expectPass } from './command.js';

const HOST_VM_TIMEOUT_S = 1800;

async function reportOf(program: string, words: readonly string[]): Promise<Report> {
  const { stdout, stderr } = await execa(program, words, { cwd: PROJECT, reject: false });
  expect(stdout, stderr).toMatch(/^\{/);
  console.log(stdout);
  return JSON.parse(stdout) as Report;
}

describe('the installed .deb', () => {
  beforeAll(async () => {
    await execa('bash', ['packaging/build/package.sh', 'deb'], { cwd: PROJECT });
  });

  test.for([
    { name: "this machine's Debian", root: '/' },
    { name: 'Debian 13', root: join(PROJECT, 'cache/debian-trixie/root') },
  ])('passes on $name', async ({ root }) => {
    const script = ['bash', 'test/scenarios/selftest/installed.sh', root, `dist/kemari_${VERSION}_amd64.deb`];
    expectPass(await reportOf('unshare', ['--mount', '--net', ...script, await temporaryFolder()]));
  });
});

test.for([
  { kernel: 'debian-12', linux: '6.1', tracker: 'userfaultfd' },
  { kernel: 'debian-13', linux: '6.12', tracker: 'pagemap-scan' },
])(
  'every check passes under nested KVM with Linux $linux',
  { timeout: (HOST_VM_TIMEOUT_S + 60) * 1000 },
  async ({ kernel, linux, tracker }) => {
    const options = ['--kernel', kernel, '--timeout', String(HOST_VM_TIMEOUT_S)];
    const report = await reportOf('bash', [
      'test/host-vm/run.sh',
      ...options,
      '--',
      KEMARI,
      'selftest',
      '--json',
    ]);
    expectPass(report);
    expect(report).toMatchObject({ accel: 'kvm', tracker });
    expect(report.kernel.split('.', 2).join('.')).toBe(linux);
  },
);
