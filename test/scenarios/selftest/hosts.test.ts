// `kemari selftest` from the installed .deb: in copies of Debian's root file systems, and under nested KVM.
import { writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { execa } from 'execa';
import { beforeAll, describe, expect, test } from 'vitest';
import type { Report } from '../../../src/selftest/report.js';
import { BACKPORTED_QEMU, downloadPackages } from '../../host-vm/packages.js';
import { PROJECT } from '../../lab/project.js';
import { VERSION, temporaryFolder } from '../packages/workspace.js';
import { checksWith, domainFile, expectPass } from './command.js';

const HOST_VM_TIMEOUT_S = 1800;
/** The hosts lack the packages that only a cluster needs. */
const INSTALL = `dpkg --force-depends --force-unsafe-io --install dist/kemari_${VERSION}_amd64.deb >&2`;
const SELFTEST = 'kemari selftest --json';

async function reportOf(program: string, words: readonly string[]): Promise<Report> {
  const { stdout, stderr } = await execa(program, words, { cwd: PROJECT, reject: false });
  expect(stdout, stderr).toMatch(/^\{/);
  console.log(stdout);
  return JSON.parse(stdout) as Report;
}

async function inCopyOf(root: string, line: string): Promise<Report> {
  const script = ['bash', 'test/scenarios/selftest/disposable.sh', root, await temporaryFolder(), line];
  return reportOf('unshare', ['--mount', '--net', ...script]);
}

function inHostVm(line: string, ...options: string[]): Promise<Report> {
  const run = ['test/host-vm/run.sh', '--timeout', String(HOST_VM_TIMEOUT_S), ...options];
  return reportOf('bash', [...run, '--', 'bash', '-ec', line]);
}

beforeAll(async () => {
  await execa('bash', ['packaging/build/package.sh', 'deb'], { cwd: PROJECT });
});

const DEBIAN_13 = join(PROJECT, 'cache/debian-trixie/root');

test.for([
  { name: 'the local Debian', root: '/' },
  { name: 'Debian 13', root: DEBIAN_13 },
])('the selftest passes on $name', async ({ root }) => {
  expectPass(await inCopyOf(root, `${INSTALL}; ${SELFTEST}`));
});

test('the selftest passes with the QEMU of the backports', async () => {
  const update = await downloadPackages('debian-trixie', 'qemu', BACKPORTED_QEMU);
  const report = await inCopyOf(DEBIAN_13, `${update}; ${INSTALL}; ${SELFTEST}`);
  expectPass(report);
  expect(report.qemu).toContain('bpo');
});

describe('under nested KVM', { timeout: (HOST_VM_TIMEOUT_S + 60) * 1000 }, () => {
  test.for([
    { kernel: 'debian-12', linux: '6.1', tracker: 'userfaultfd' },
    { kernel: 'debian-13', linux: '6.12', tracker: 'pagemap-scan' },
  ])('every check passes with Linux $linux', async ({ kernel, linux, tracker }) => {
    const report = await inHostVm(`${INSTALL}; ${SELFTEST} --tracker ${tracker}`, '--kernel', kernel);
    expectPass(report);
    expect(report).toMatchObject({ accel: 'kvm', tracker });
    expect(report.kernel.split('.', 2).join('.')).toBe(linux);
  });

  test.for(['debian-12', 'debian-13'])(
    'every check passes with the default, kvm-log, on %s',
    async (kernel) => {
      const report = await inHostVm(`${INSTALL}; ${SELFTEST}`, '--kernel', kernel);
      expectPass(report);
      expect(report).toMatchObject({ accel: 'kvm', tracker: 'kvm-log' });
    },
  );

  test('--pause measures a guest, whose writes need paging', async () => {
    const file = await domainFile('pc-q35-7.2', '', '', 'qemu64', 96);
    const line = `${INSTALL}; ${SELFTEST} --pause --tracker kvm-log ${file}`;
    const report = await inHostVm(line, '--share', dirname(file));
    expect(report).toMatchObject({ accel: 'kvm', scattered_writes: { memory_mib: 96, tracker: 'kvm-log' } });
  });

  test('every check passes with the QEMU of the backports', async () => {
    const update = await downloadPackages('host-vm', 'qemu', BACKPORTED_QEMU);
    const report = await inHostVm(`${update}; ${INSTALL}; ${SELFTEST}`);
    expectPass(report);
    expect(report).toMatchObject({ accel: 'kvm', qemu: expect.stringContaining('bpo') as string });
  });

  test.for([
    { request: 'KVM_SET_CLOCK', checks: ['kvm-timers'] },
    { request: 'KVM_CHECK_EXTENSION', checks: ['kvm-timers', 'coalesced-io'] },
    { request: 'KVM_GET_REGS', checks: ['vcpu-state'] },
    { request: 'KVM_RUN', checks: ['vcpu-state'] },
    { request: 'KVM_SET_VCPU_EVENTS', checks: ['init-signal'] },
    { request: 'KVM_SET_MSRS', checks: ['tsc'] },
  ])('the selftest fails if $request bypasses the preload library', async ({ request, checks }) => {
    const folder = await temporaryFolder();
    const [library, emulator] = [join(folder, 'bypass.so'), join(folder, 'qemu')];
    const source = join(PROJECT, 'test/scenarios/selftest/bypass.c');
    await execa('gcc', ['-shared', '-fPIC', `-DREQUEST=${request}`, '-o', library, source]);
    const script = `#!/bin/sh\nLD_PRELOAD="${library} $LD_PRELOAD" exec qemu-system-x86_64 "$@"\n`;
    await writeFile(emulator, script, { mode: 0o755 });
    const file = await domainFile('pc-q35-7.2', '', `<emulator>${emulator}</emulator>`, 'qemu64');
    const shares = ['--share', folder, '--share', dirname(file)];
    expect(checksWith(await inHostVm(`${INSTALL}; ${SELFTEST} ${file}`, ...shares), 'failed')).toEqual(
      checks,
    );
  });
});
