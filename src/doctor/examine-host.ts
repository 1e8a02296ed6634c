// Checks the host on which doctor runs. A setting that only costs speed is a note, which does not change the exit code.
import { shellWord } from '../common/shell-word.js';
import type { FirewallBlock } from '../host/forwarding/probe.js';
import type { DefinedDomain } from '../host/libvirt.js';
import type { NumaNode } from '../host/numa.js';
import type { LinkMeasurement } from '../host/sync-link.js';
import { examineNuma, type NumaVm } from './examine-numa.js';
import type { XenVm } from './examine-xen.js';
import { and, type Finding } from './finding.js';

export interface HostVm {
  readonly id: string;
  /** An engine runs here, so the guest's memory is allocated. */
  readonly is_running: boolean;
  /** Why the parameters or the domain XML cannot be used. The fields below are then empty. */
  readonly config_error: string | undefined;
  /** Why a file that the start needs cannot be used, such as a disk image or a script. */
  readonly file_error?: string | undefined;
  readonly memory_mib: number;
  /** See {@link receivePeakMib}. */
  readonly peak_mib?: number;
  readonly bridges: readonly string[];
  /** What the VM's interfaces lack here, apart from Linux bridges. Each message ends with its remedy. */
  readonly port_problems?: readonly string[];
  /** The firewall chains that drop the frames of its interfaces. */
  readonly firewall_blocks?: readonly FirewallBlock[];
  readonly reports_panic: boolean;
  /** The domain has the CPU mode `host-passthrough`. */
  readonly has_host_cpu?: boolean;
  /** The domain's machine type, if this host's QEMU has deprecated it. */
  readonly deprecated_machine?: string | undefined;
  /** The guest boots from a legacy virtio device, which SeaBIOS refuses on this host's QEMU. */
  readonly is_unbootable?: boolean;
  /** Defined if the guest has a TPM. `problem`: why swtpm cannot be run. `apparmor_remedy`: the command that lets it past its AppArmor profile. */
  readonly tpm?:
    { readonly problem: string | null; readonly apparmor_remedy?: string | undefined } | undefined;
  /** Why a secret file of the disks cannot be used. */
  readonly secret_error?: string | undefined;
  /** The path of the domain XML, if it contains the display password and is not private. */
  readonly exposed_password?: string | undefined;
  /** What the selftest must cover. Undefined for a Xen domain. */
  readonly qemu?:
    { readonly emulator: string; readonly wants_kvm: boolean; readonly config: string } | undefined;
  /** Undefined for a Xen domain, whose placement Kemari does not apply. */
  readonly placement?: NumaVm | undefined;
  /** Defined for a Xen domain, which needs neither KVM nor the memory of dom0. */
  readonly xen?: XenVm | undefined;
  /** libvirt's definition of the same guest. `is_config`: the resource uses that very file. */
  readonly libvirt?: (DefinedDomain & { readonly is_config: boolean }) | undefined;
}

export interface HostEvidence {
  readonly node: string;
  /** Why KVM cannot be used, or null. */
  readonly kvm_problem: string | null;
  /** The trackers of the running engines, with the reason for a fallback. */
  readonly trackers: readonly { readonly name: string; readonly reason: string | null }[];
  /** The connected VMs with rdma=true, each with the reason why its link uses TCP, or null. */
  readonly rdma?: readonly { readonly id: string; readonly reason: string | null }[];
  readonly kernel: string;
  readonly available_mib: number | undefined;
  readonly numa_nodes?: readonly NumaNode[];
  /** The bridges on this host, or why they cannot be listed. */
  readonly bridges: readonly string[] | string;
  /** The sync keys by path, each with its problem or null. */
  readonly keys: ReadonlyMap<string, string | null>;
  /** The sync addresses of this node that the host lacks. */
  readonly missing_addresses?: readonly string[];
  readonly links: readonly (LinkMeasurement & { readonly peer: string; readonly address: string })[];
  readonly vms: readonly HostVm[];
}

type Result = Omit<Finding, 'about'>;
const good = (says: string): Result => ({ verdict: 'good', says });
const note = (says: string, remedy: string): Result => ({ verdict: 'good', note: true, says, remedy });
const bad = (says: string, remedy: string): Result => ({ verdict: 'bad', says, remedy });

/** Every reply of the guest waits for at least one round trip. A LAN stays well below this. */
const SLOW_ROUND_TRIP_MS = 2;
/** The memory that should remain for checkpoint buffers, a test restore and the cluster daemons. */
const RESERVE_MIB = 512;

/** Pure. */
export function examineHost(host: HostEvidence): readonly Finding[] {
  const about = (subject: string, results: readonly Result[]) =>
    results.map((result) => ({ about: `${subject} on ${host.node}`, ...result }));
  const isXenOnly = host.vms.length > 0 && host.vms.every(({ xen }) => xen);
  const placements = host.vms.flatMap(({ placement }) => placement ?? []);
  return [
    ...about('KVM', isXenOnly ? [] : [examineKvm(host)]),
    ...about('tracker', isXenOnly ? [] : [examineTracker(host)]),
    ...about('memory', examineMemory(host)),
    ...examineNuma(host.node, host.numa_nodes ?? [], placements),
    ...about('bridges', [...examineBridges(host), ...examinePorts(host)]),
    ...about('sync key', examineKeys(host)),
    ...about('sync address', (host.missing_addresses ?? []).map(examineMissingAddress)),
    ...host.links.flatMap((link) =>
      [examineLink(link), ...examinePaths(link)].map((one) => ({
        about: `sync link to ${link.peer}`,
        ...one,
      })),
    ),
    ...(host.rdma ?? []).flatMap(({ id, reason }) => about(`RDMA of ${id}`, [examineRdma(reason)])),
    ...host.vms.flatMap((vm) => about(`domain of ${vm.id}`, examineDomain(vm))),
    ...host.vms.flatMap((vm) => about(`machine type of ${vm.id}`, examineMachineType(vm))),
    ...host.vms.flatMap((vm) => about(`CPU of ${vm.id}`, examineCpu(vm))),
    ...host.vms.flatMap((vm) => about(`TPM of ${vm.id}`, examineTpm(vm))),
    ...host.vms.flatMap((vm) => about(`secrets of ${vm.id}`, examineSecrets(vm))),
    ...host.vms.flatMap((vm) => about(`libvirt definition of ${vm.id}`, examineLibvirt(vm))),
  ];
}

function examineKvm({ kvm_problem }: HostEvidence): Result {
  if (kvm_problem === null) return good('KVM is available');
  return note(
    `guests run under slow software emulation: ${kvm_problem}`,
    'enable VT-x or AMD-V, and load the kvm module',
  );
}

function examineTracker({ trackers, kernel }: HostEvidence): Result {
  const remedy = 'boot Linux 6.1 or later, and leave the parameter tracker at auto';
  const slow = trackers.find(({ name }) => name === 'compare');
  if (slow)
    return note(`every checkpoint compares all guest memory: ${slow.reason ?? 'tracker=compare'}`, remedy);
  if (trackers.length > 0)
    return good(`dirty pages are tracked with ${and(new Set(trackers.map(({ name }) => name)))}`);
  const [major = 0, minor = 0] = kernel.split('.').map((part) => Number.parseInt(part, 10));
  return major > 6 || (major === 6 && minor >= 1)
    ? good(`Linux ${kernel} can track dirty pages`)
    : note(
        `Linux ${kernel} may be unable to track dirty pages, which makes checkpoints slow`,
        `run kemari selftest; if it names the tracker compare, ${remedy}`,
      );
}

function examineMemory({ available_mib, vms }: HostEvidence): Result[] {
  if (available_mib === undefined) return [];
  const absent = vms.filter(({ is_running, memory_mib, xen }) => !is_running && memory_mib > 0 && !xen);
  const needed_mib = absent.reduce((sum, { memory_mib }) => sum + memory_mib, 0);
  const need =
    needed_mib > 0 ? `; starting ${and(absent.map(({ id }) => id))} here takes ${needed_mib} MiB` : '';
  const [says, remedy] = [`${available_mib} MiB are available${need}`, 'add memory, or stop other workloads'];
  if (available_mib < needed_mib) return [bad(says, remedy)];
  const spare_mib = available_mib - needed_mib;
  // All VMs on a link reach their peak together.
  const peak_mib = vms.reduce((sum, vm) => sum + (vm.peak_mib ?? 0), 0);
  if (spare_mib < peak_mib)
    return [
      note(
        `only ${says}; after a link outage, the buffers can need ${peak_mib} MiB, or else the replicas resync`,
        'add memory, stop other workloads, or lower epoch_mib',
      ),
    ];
  return [spare_mib < RESERVE_MIB ? note(`only ${says}`, remedy) : good(says)];
}

/**
 * The most that a secondary buffers: the pages of sixteen epochs, the packets and their copy, and the disk writes of two
 * epochs. See FROZEN_EPOCHS and DISK_HOLD_BYTES in native/src/limits.rs. Pure.
 */
export function receivePeakMib(
  vm: { readonly memory_mib: number; readonly disks: readonly unknown[] },
  { epoch_mib, hold_mib }: { readonly epoch_mib: number; readonly hold_mib: number },
): number {
  return Math.min(vm.memory_mib, 16 * epoch_mib) + 2 * hold_mib + (vm.disks.length > 0 ? 2 * 64 : 0);
}

function examineBridges({ bridges, vms }: HostEvidence): Result[] {
  const used = [...new Set(vms.flatMap((vm) => vm.bridges))];
  if (used.length === 0) return [];
  if (typeof bridges === 'string') return [note('the bridges were not checked', bridges)];
  const missing = used.filter((name) => !bridges.includes(name));
  if (missing.length === 0) return [good(`found ${and(used)}`)];
  return missing.map((name) => {
    const users = and(vms.filter((vm) => vm.bridges.includes(name)).map(({ id }) => id));
    return bad(
      `bridge ${name} does not exist: ${users} cannot use the network here`,
      `create bridge ${name}`,
    );
  });
}

function examinePorts({ vms }: HostEvidence): Result[] {
  return vms.flatMap(({ id, port_problems = [] }) =>
    port_problems.map((problem) => bad(`${id} cannot use its network here`, problem)),
  );
}

function examineKeys({ keys }: HostEvidence): Result[] {
  return [...keys].map(([path, problem]) =>
    problem === null
      ? good(`${path} is valid and private`)
      : bad(problem, `install the other node's ${path} with mode 600`),
  );
}

function examineMissingAddress(address: string): Result {
  return bad(
    `this host lacks the address ${address}: guests run without a replica`,
    'bring up the sync interface, or correct the parameter sync_address or the node attribute kemari-sync-address',
  );
}

function examineLink({
  address,
  mtu,
  round_trip_ms,
  carries_mtu,
  has_ping,
}: HostEvidence['links'][number]): Result {
  if (mtu === undefined)
    return bad(`there is no route to ${address}`, 'bring up the sync interface, or correct the sync address');
  if (!has_ping)
    return note(
      `MTU ${mtu}; the path to ${address} was not measured`,
      'install ping (the package iputils-ping, or iputils on RHEL)',
    );
  if (round_trip_ms === undefined)
    return note(`MTU ${mtu}; ${address} does not answer ping`, 'check the link, or allow ICMP echo on it');
  const says = `MTU ${mtu}, round trip to ${address} ${round_trip_ms} ms`;
  if (!carries_mtu)
    return {
      verdict: 'weak',
      says: `${says}, but packets of ${mtu} bytes are lost: checkpoints can stall`,
      remedy: 'set the same MTU on both nodes and on every switch between them',
    };
  if (round_trip_ms > SLOW_ROUND_TRIP_MS)
    return note(
      `${says}: every reply of a guest waits at least this long`,
      'use a direct link between the nodes',
    );
  return good(says);
}

function examinePaths({ only_interface }: LinkMeasurement): Result[] {
  if (only_interface === undefined) return [];
  const says = `${only_interface} has no second path: if its cable fails, the guests run unprotected`;
  return [note(says, 'bond two interfaces (see "A second path" in docs/networking.md)')];
}

function examineDomain({ config_error, file_error, is_unbootable, reports_panic }: HostVm): Result[] {
  const error = config_error ?? file_error;
  if (error !== undefined)
    return [bad(`the next start on this node would fail: ${error}`, 'correct the file or the parameter')];
  if (is_unbootable)
    return [
      bad(
        "the guest's next boot on this node would fail: on this QEMU, SeaBIOS cannot read its legacy virtio disk",
        'select hardware version 2 on every node (see docs/reference/domain-xml.md), then disable and enable the resource',
      ),
    ];
  if (reports_panic) return [];
  return [
    note(
      'the domain has no panic device and no guest agent: a panicked guest would still count as protected',
      "add <panic model='isa'/> to <devices>, and set <on_crash> (see docs/monitoring.md)",
    ),
  ];
}

function examineMachineType({ deprecated_machine: type }: HostVm): Result[] {
  if (type === undefined) return [];
  return [
    note(
      `this host's QEMU has deprecated the machine type ${type}: the guest cannot run on a later QEMU that removes it`,
      'set a newer type of the same chipset in <type machine> on every node, then disable and enable the resource',
    ),
  ];
}

function examineCpu({ has_host_cpu }: HostVm): Result[] {
  if (!has_host_cpu) return [];
  return [
    note(
      'with host-passthrough, a kernel or microcode update that changes a CPU flag leaves the guest unprotected until a cold boot',
      'select a named CPU model before the next cold boot (see "CPU features" in docs/reference/domain-xml.md)',
    ),
  ];
}

function examineSecrets({ secret_error, exposed_password: xml }: HostVm): Result[] {
  const results: Result[] = [];
  if (secret_error !== undefined) results.push(bad(secret_error, 'see "Secrets" in docs/security.md'));
  if (xml !== undefined)
    results.push({
      verdict: 'weak',
      says: `other users can read the display password in ${xml}`,
      remedy: `chown root ${shellWord(xml)} && chmod 600 ${shellWord(xml)}`,
    });
  return results;
}

function examineTpm({ tpm }: HostVm): Result[] {
  if (!tpm) return [];
  if (tpm.problem !== null) return [bad(tpm.problem, 'install swtpm 0.7 or later')];
  if (tpm.apparmor_remedy === undefined) return [good('swtpm is installed')];
  return [bad('the AppArmor profile of swtpm prevents the start of the TPM', tpm.apparmor_remedy)];
}

function examineLibvirt({ id, libvirt, tpm }: HostVm): Result[] {
  if (!libvirt) return [];
  const { name, file, autostarts, is_config } = libvirt;
  const starter = autostarts
    ? 'libvirt autostarts it at the next boot, which starts'
    : 'virsh start would start';
  const undefine = `virsh undefine --keep-nvram${tpm ? ' --keep-tpm' : ''} ${shellWord(name)}`;
  return [
    {
      verdict: autostarts ? 'bad' : 'weak',
      says: `libvirt still defines the domain ${name}: ${starter} a second copy on the same disks`,
      // virsh undefine deletes the file.
      remedy: is_config
        ? `copy ${file} to /etc/kemari/${id}.xml on every node, set config to that path, then run: ${undefine}`
        : undefine,
    },
  ];
}

function examineRdma(reason: string | null): Result {
  if (reason === null) return good('the sync link uses SMC-R');
  return note(
    `the sync link uses TCP: ${reason}`,
    'correct the cause, set rdma=false, wait until kemari status shows no rdma line on either node, and set rdma=true',
  );
}
