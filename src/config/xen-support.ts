// What a host needs to run a Xen domain. Each message ends with its remedy.
import { join } from 'node:path';
import { AgentError } from '../common/error.js';
import { libraryDir } from '../common/paths.js';
import type { Vm } from '../domain/vm.js';
import { isExecutable } from '../host/qemu.js';
import { runningXen, xenPath } from '../host/xen/dom0.js';
import { qemuChoices, releaseOfLibrary } from '../host/xen/installation.js';
import { qemuOf } from './engine-spec.js';
import { XEN_LIBRARY, XL } from './xen-spec.js';

async function libraryProblem(running: string | undefined): Promise<string | false> {
  const path = join(libraryDir(process.env), XEN_LIBRARY);
  const built = await releaseOfLibrary(path);
  if (built === undefined) return `${path} does not exist: install the package kemari-xen`;
  return (
    running !== undefined &&
    built !== '' &&
    built !== running &&
    `${XEN_LIBRARY} is built for Xen ${built}, but Xen ${running} runs: install kemari-xen for Xen ${running}, or boot Xen ${built}`
  );
}

/** Starts no process. */
async function missingForXen(vm: Vm): Promise<string[]> {
  const running = await runningXen();
  const problems = [
    running === undefined &&
      'this host is not a Xen dom0: install Xen (xen-system-amd64 on Debian) and boot it',
    !(await isExecutable(xenPath(XL))) && `${XL} cannot be run: install Xen's tools (xen-utils on Debian)`,
    !(await isExecutable(qemuOf(vm))) &&
      `<emulator> ${qemuOf(vm)} cannot be run: install qemu-system-xen, then run kemari import`,
    await libraryProblem(running),
  ];
  return problems.filter((problem) => problem !== false);
}

/** @throws AgentError missing-requirement */
export async function checkXen(vm: Vm): Promise<void> {
  const problems = await missingForXen(vm);
  if (problems.length > 0) throw new AgentError('missing-requirement', problems.join('; '));
}

/** Also queries QEMU. */
export async function missingInXenHost(vm: Vm): Promise<string[]> {
  const problems = await missingForXen(vm);
  const qemu = qemuOf(vm);
  if (!(await isExecutable(qemu))) return problems;
  if (!(await qemuChoices(qemu, '-accel')).includes('xen'))
    problems.push(`<emulator> ${qemu} lacks Xen support: install qemu-system-xen, then run kemari import`);
  else if (!(await qemuChoices(qemu, '-machine')).includes(vm.machine))
    problems.push(`unknown machine type '${vm.machine}': choose a pc-i440fx type from ${qemu} -machine help`);
  else if (vm.xen?.pv_devices === true && !(await qemuChoices(qemu, '-device')).includes('xen-net-device'))
    problems.push(
      `<emulator> ${qemu} cannot create PV interfaces: install QEMU 8.2 or later, as in Debian 13`,
    );
  return problems;
}
