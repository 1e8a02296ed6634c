import { AgentError, quote } from '../common/error.js';
import { attributeAt, find, findAll, type Element } from '../common/xml.js';
import type { QemuCapabilities } from '../host/qemu.js';
import { emulatorOf } from './emulator.js';
import { attempt, type Resolver } from './resolution.js';

export type Chipset = 'q35' | 'i440fx';

/** Recognizes the names of upstream QEMU, RHEL and Ubuntu. */
export function chipsetOf(machine: string): Chipset | undefined {
  if (/^(q35$|ubuntu-q35$|pc-q35(-|$))/.test(machine)) return 'q35';
  return /^(pc$|ubuntu$|pc-i440fx(-|$)|pc-[01]\.\d|rhel[56]\.)/.test(machine) ? 'i440fx' : undefined;
}

/** libvirt defaults to i440fx, but PCI Express and Secure Boot need q35. */
export function machineOf(domain: Element): string {
  const needsQ35 =
    attributeAt(domain, 'os/loader', 'secure') === 'yes' ||
    findAll(domain, 'devices/controller').some(({ attributes }) =>
      attributes.get('model')?.startsWith('pcie-'),
    );
  return attributeAt(domain, 'os/type', 'machine') ?? (needsQ35 ? 'q35' : 'pc');
}

function currentVersion(machines: QemuCapabilities['machines'], chipset: Chipset): string | undefined {
  const family = machines.filter(({ name }) => chipsetOf(name) === chipset);
  const upstream = family.find(({ alias }) => alias === 'q35' || alias === 'pc');
  return (upstream ?? family.find(({ alias }) => alias !== undefined))?.name;
}

/** Pins an alias, a missing type, or a type that this QEMU lacks. The chipset never changes. */
export const resolveMachine: Resolver = async (domain, result, host) => {
  const type = find(domain, 'os/type');
  const machine = machineOf(domain);
  const chipset = chipsetOf(machine);
  if (!type || chipset === undefined) return;
  const qemu = await attempt(host.capabilities(emulatorOf(domain)));
  if (qemu instanceof AgentError) {
    // A versioned type can be imported on a host without QEMU.
    if (!machine.startsWith('pc-'))
      result.failed(
        type,
        'machine-alias',
        `cannot pin machine type '${quote(machine)}': ${qemu.message}; install QEMU`,
      );
    return;
  }
  if (qemu.machines.some(({ name }) => name === machine)) return;
  const aliased = qemu.machines.find(({ alias }) => alias === machine)?.name;
  const pinned = aliased ?? currentVersion(qemu.machines, chipset);
  if (pinned === undefined) return;
  type.setAttribute('machine', pinned);
  if (!type.attributes.has('machine')) result.changed(type, `set the missing machine type to ${pinned}`);
  else if (aliased !== undefined) result.changed(type, `pinned machine alias '${machine}' to ${pinned}`);
  else
    result.changed(
      type,
      `replaced machine type '${quote(machine)}', which this host's QEMU lacks, with ${pinned} (same chipset)`,
    );
};
