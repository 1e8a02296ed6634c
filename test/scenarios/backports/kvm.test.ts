// The preload library's assumptions under KVM, with the QEMU of Debian's backports in the host VM.
import { execa } from 'execa';
import { expect, test } from 'vitest';
import { BACKPORTED_QEMU, downloadPackages } from '../../host-vm/packages.js';
import { PROJECT } from '../../lab/project.js';

test('the tests of native/tests/qemu/kvm pass', { timeout: 3_600_000 }, async () => {
  const install = await downloadPackages('host-vm', 'qemu', BACKPORTED_QEMU);
  const { all, exitCode } = await execa(
    'bash',
    ['test/host-vm/cargo-test.sh', '--prepare', `${install}; qemu-system-x86_64 --version`, '--', 'kvm::'],
    { cwd: PROJECT, env: { KEMARI_TEST_KVM: '1' }, all: true, reject: false },
  );
  console.log(all);
  expect(all).toMatch(/QEMU emulator version (?!10\.0\.)/);
  expect(all).toMatch(/test result: ok\. [1-9]\d* passed/);
  expect(exitCode).toBe(0);
});
