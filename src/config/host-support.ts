import { AgentError } from '../common/error.js';
import type { Vm } from '../domain/vm.js';
import type { HostProbes } from '../host/probes.js';
import type { QemuCapabilities } from '../host/qemu.js';
import { attempt } from '../resolve/resolution.js';
import { driversOf, replacementOf } from './drivers.js';
import { qemuOf } from './engine-spec.js';
import { linuxBridgesOf, missingForPorts } from './port-support.js';
import { missingInXenHost } from './xen-support.js';

function missingInQemu(vm: Vm, qemu: QemuCapabilities): string[] {
  const { machines, cpu_models, cpu_properties, devices } = qemu;
  const [model = '', ...settings] = vm.cpu.split(',');
  const missing = (what: string, option: string) =>
    `unknown ${what}: choose one from ${qemuOf(vm)} ${option} help`;
  const hasMachine = machines.some(({ name, alias }) => name === vm.machine || alias === vm.machine);
  return [
    ...(hasMachine ? [] : [missing(`machine type '${vm.machine}'`, '-machine')]),
    ...(model === 'host' || cpu_models.has(model) ? [] : [missing(`CPU model '${model}'`, '-cpu')]),
    ...settings
      .map((setting) => setting.replace(/=.*/, ''))
      // QEMU reads an underscore in a flag as a hyphen.
      .filter((flag) => !cpu_properties.has(flag.replaceAll('_', '-')))
      .map((flag) => missing(`CPU flag '${flag}'`, '-cpu')),
    ...driversOf(vm)
      .filter((driver) => !devices.has(driver))
      .map((driver) => `${qemuOf(vm)} is built without the device ${driver}: ${replacementOf(driver)}`),
  ];
}

async function missingForKvm(vm: Vm, host: HostProbes): Promise<string[]> {
  const qemu = await attempt(host.capabilities(qemuOf(vm)));
  return qemu instanceof AgentError
    ? [`${qemu.message}: install QEMU or correct the path`]
    : missingInQemu(vm, qemu);
}

function missingBridges(vm: Vm, present: readonly string[]): string[] {
  return linuxBridgesOf(vm)
    .filter((bridge) => !present.includes(bridge))
    .map((bridge) => {
      const remedy = bridge.startsWith('virbr') ? 'start its network (virsh net-start)' : 'create it';
      return `this host has no bridge ${bridge}: ${remedy} or name another in <interface>`;
    });
}

/** One message for each hypervisor or network requirement of the VM that this host lacks. */
export async function missingOnHost(vm: Vm, host: HostProbes): Promise<string[]> {
  const hypervisor = vm.xen ? missingInXenHost(vm) : missingForKvm(vm, host);
  return (await Promise.all([hypervisor, missingForNetwork(vm, host)])).flat();
}

/** The network's part of {@link missingOnHost}. */
export async function missingForNetwork(vm: Vm, host: HostProbes): Promise<string[]> {
  const bridges = await attempt(host.bridges());
  return [
    ...(bridges instanceof AgentError ? [bridges.message] : missingBridges(vm, bridges)),
    ...(await missingForPorts(vm, host)),
  ];
}

/**
 * The start action omits these probes, because QEMU and the engine report the same errors when they start.
 *
 * @throws AgentError missing-requirement with everything that {@link missingOnHost} finds.
 */
export async function checkHostSupport(vm: Vm, host: HostProbes): Promise<void> {
  const missing = await missingOnHost(vm, host);
  if (missing.length > 0) throw new AgentError('missing-requirement', missing.join('; '));
}
