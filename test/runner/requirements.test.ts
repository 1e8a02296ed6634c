// Each failed check names the missing requirement and the remedy.
import { fileURLToPath } from 'node:url';
import { execa } from 'execa';
import { expect, test } from 'vitest';

const folder = fileURLToPath(new URL('./', import.meta.url));

async function check(call: string): Promise<{ exit_code: number | undefined; text: string }> {
  const { exitCode, all } = await execa('bash', ['-c', `. "$0"; ${call}`, `${folder}requirements.sh`], {
    reject: false,
    all: true,
  });
  return { exit_code: exitCode, text: all };
}

test.each([
  ['a user without sudo', 'require_sudo no-such-command', /need root.*run this command as root/],
  ['another CPU', 'require_platform "Linux aarch64"', /needs Linux on x86-64.*aarch64/],
  ['a denied userfaultfd', 'require_write_tracking sh -c "exit 77"', /not permitted.*--privileged/],
  ['an unprivileged container', 'unshare() { false; }; perl() { false; }; require_kernel', /--privileged/],
  ['a kernel without write tracking', 'require_write_tracking false', /userfaultfd.*boot Linux 6\.1/],
  ['no TUN device', 'require_tun /nowhere/tun', /\/nowhere\/tun cannot be opened.*modprobe tun/],
  ['a TUN device that is a file', 'require_tun /etc/hostname', /\/etc\/hostname cannot be opened/],
  ['no KVM device', 'require_kvm /nowhere/kvm <(echo "flags : vmx")', /\/nowhere\/kvm cannot.*--host-vm/],
  ['a CPU without SVM', 'require_kvm /dev/null <(echo "flags : svm_lock")', /lacks vmx and svm/],
  ['no namespaces', 'require_namespaces false', /Failed to create.*namespaces.*--privileged/],
  ['no overlayfs', 'require_overlay false', /overlayfs cannot be mounted.*modprobe overlay/],
  ['a full disk', 'require_disk / 999999999', /free disk space.*999999999 MiB are needed.*make room/],
  ['little memory', 'require_memory 999999999', /memory are available.*need 999999999 MiB/],
  ['an older Node.js', 'require_node v18.19.0', /Node\.js 20\.19.*found v18\.19\.0.*nodejs\.org/],
  ['an early Node.js 20', 'require_node v20.18.3', /Node\.js 20\.19.*found v20\.18\.3/],
  ['an unsupported Node.js 22', 'require_node v22.12.0', /22\.13.*found v22\.12\.0/],
  ["root's older Node.js", 'SUDO_USER=a require_node v18.19.0', /without sudo/],
  ['no Cargo', 'require_cargo no-such-command', /Cargo 1\.\d+.*found none.*rustup/],
  ['an older Cargo', 'c() { echo cargo 1.85.0; }; require_cargo c no-such-command', /found 1\.85\.0.*rustup/],
])('%s is refused in one sentence', async (_, call, sentence) => {
  const { exit_code, text } = await check(call);
  expect(exit_code).toBe(1);
  expect(text).toMatch(sentence);
  expect(text.split('\n')).toHaveLength(1);
});

test.each([
  ['a new Cargo without rustup', 'c() { echo cargo 1.200.0; }; require_cargo c no-such-command'],
  ['a recent Node.js 20', 'require_node v20.19.0'],
  ['Node.js 24', 'require_node v24.1.0'],
  ['a device and a CPU with SVM', 'require_kvm /dev/null <(echo "flags : fpu svm")'],
  ['some disk', 'require_disk / 1'],
  ['some memory', 'require_memory 1'],
])('%s is accepted without output', async (_, call) => {
  expect(await check(call)).toEqual({ exit_code: 0, text: '' });
});

test.each([
  ['ID=debian VERSION_ID="12"', 0],
  ['ID=debian VERSION_ID="13"', 0],
  ['ID=debian VERSION_ID="11"', 1],
  ['ID=debian VERSION_CODENAME=sid', 1],
  ['ID=ubuntu ID_LIKE=debian VERSION_ID="24.04"', 1],
  ['ID=other ID_LIKE=debian VERSION_ID="12"', 1],
])('for %s, is_supported_debian returns %i', async (fields, exit_code) => {
  expect(await check(`is_supported_debian <(echo '${fields.replaceAll(' ', '\n')}')`)).toEqual({
    exit_code,
    text: '',
  });
});

test('the kernel probe reports only an exit code', async () => {
  const { exitCode, all } = await execa('perl', [`${folder}probe-userfaultfd.pl`], {
    reject: false,
    all: true,
  });
  expect([0, 1, 77]).toContain(exitCode);
  expect(all).toBe('');
});

test('an unknown command is refused before any check', async () => {
  const { exitCode, stderr } = await execa('bash', [`${folder}run.sh`, 'dance'], { reject: false });
  expect(exitCode).toBe(2);
  expect(stderr).toContain('usage: run.sh demo|test|test-fast');
});
