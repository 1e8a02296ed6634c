// Runs an engine with the QEMU of this machine or of Debian 13, and on a KVM without hardware virtualization.
import { existsSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import { hasVirtualization } from '../../host-vm/host-vm.js';
import { PROJECT } from '../../lab/project.js';
import type { Testbed } from '../testbed/testbed.js';

const DEBIAN_13 = join(PROJECT, 'cache/debian-trixie/root');
const QEMU = '/usr/bin/qemu-system-x86_64';
const PROBE_TIMEOUT_MS = 20_000;

export interface Platform {
  readonly accel: 'tcg' | 'kvm';
  /** The system that provides QEMU. */
  readonly system: 'local' | 'debian-13';
}

/** Returns why the platform cannot run a guest, or undefined if it can. */
export async function obstacleOf({ accel, system }: Platform): Promise<string | undefined> {
  if (system === 'debian-13' && !existsSync(join(DEBIAN_13, QEMU)))
    return `${DEBIAN_13} has no QEMU; run test/runner/build.sh debian-13`;
  if (accel === 'tcg') return undefined;
  const probe = ['-accel', 'kvm', '-machine', 'none', '-nodefaults', '-display', 'none', '-monitor', 'stdio'];
  const { failed, stderr } = await execa(QEMU, probe, {
    input: 'quit\n',
    reject: false,
    timeout: PROBE_TIMEOUT_MS,
  });
  return failed ? `QEMU failed to create a VM with /dev/kvm: ${stderr.split('\n')[0] ?? ''}` : undefined;
}

/** Returns the prefix of a command that runs on the platform, in a private mount namespace. */
export async function wrapperOf({ run }: Testbed, { accel, system }: Platform): Promise<string[]> {
  const wrapper = ['unshare', '--mount'];
  const cpuinfo = await readFile('/proc/cpuinfo', 'utf8');
  if (accel === 'kvm' && !hasVirtualization(cpuinfo)) {
    // The engine refuses such a KVM, because it cannot boot Linux. It can run a firmware that only halts.
    const copy = join(run, 'cpuinfo');
    await writeFile(copy, cpuinfo.replace(/^flags\s*:/gm, '$& svm'));
    wrapper.push('bash', '-c', 'mount --bind "$1" /proc/cpuinfo && exec "${@:2}"', 'cpuinfo', copy);
  }
  if (system === 'debian-13')
    wrapper.push('bash', join(PROJECT, 'test/lab/debian/enter.sh'), DEBIAN_13, PROJECT, run, '--');
  return wrapper;
}

/** Returns the major and minor version of the platform's QEMU, such as "7.2". */
export async function qemuVersionOf(testbed: Testbed, platform: Platform): Promise<string> {
  const output = await testbed.host('n1').run([...(await wrapperOf(testbed, platform)), QEMU, '--version']);
  return /version (\d+\.\d+)/.exec(output)?.[1] ?? 'unknown';
}
