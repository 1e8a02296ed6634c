// Each failed check names the missing requirement and the remedy.
import { execa } from 'execa';
import { expect, test } from 'vitest';

const folder = new URL('./', import.meta.url).pathname;

async function check(call: string): Promise<{ exit_code: number | undefined; text: string }> {
  const { exitCode, all } = await execa('bash', ['-c', `. ${folder}requirements.sh; ${call}`], {
    reject: false,
    all: true,
  });
  return { exit_code: exitCode, text: all };
}

test.each([
  ['a non-root user', 'require_root 1000', /needs root.*sudo/],
  ['a non-Debian system', 'require_debian no-such-command', /needs Debian 12.*x86-64/],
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
  ['no cargo', 'require_cargo no-such-command', /cargo is not on the PATH.*rustup/],
])('%s is refused in one sentence', async (_, call, sentence) => {
  const { exit_code, text } = await check(call);
  expect(exit_code).toBe(1);
  expect(text).toMatch(sentence);
  expect(text.split('\n')).toHaveLength(1);
});

test.each([
  ['root', 'require_root 0'],
  ['a recent Node.js 20', 'require_node v20.19.0'],
  ['Node.js 24', 'require_node v24.1.0'],
  ['a device and a CPU with SVM', 'require_kvm /dev/null <(echo "flags : fpu svm")'],
  ['some disk', 'require_disk / 1'],
  ['some memory', 'require_memory 1'],
])('%s is accepted without output', async (_, call) => {
  expect(await check(call)).toEqual({ exit_code: 0, text: '' });
});

test('the kernel probe reports only success or failure', async () => {
  const { exitCode, all } = await execa('perl', [`${folder}probe-userfaultfd.pl`], {
    reject: false,
    all: true,
  });
  expect([0, 1]).toContain(exitCode);
  expect(all).toBe('');
});

test('an unknown command is refused before any check', async () => {
  const { exitCode, stderr } = await execa('bash', [`${folder}run.sh`, 'dance'], { reject: false });
  expect(exitCode).toBe(2);
  expect(stderr).toContain('usage: run.sh demo|test|test-fast');
});
