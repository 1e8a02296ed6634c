// Probes this host for `kemari doctor`.
import { hostname, release } from 'node:os';
import { runningInstanceReport } from '../actions/sync-reports.js';
import { bounded } from '../common/bounded.js';
import { messageOf, toAgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import { memoize } from '../common/memoize.js';
import { pathsOf } from '../common/paths.js';
import { qemuOf } from '../config/engine-spec.js';
import { linuxBridgesOf, missingForPorts } from '../config/port-support.js';
import { readVm } from '../config/read-config.js';
import { replicatedDisks } from '../config/replicated-disks.js';
import { checkFiles } from '../config/requirements.js';
import { checkSecrets, isExposed } from '../config/secrets.js';
import { addressesOf, type NodeReader } from '../config/sync-addresses.js';
import { checkSyncKey } from '../config/sync-key.js';
import { checkSwtpm } from '../config/tpm-file.js';
import { receivePeakMib, type HostEvidence, type HostVm } from '../doctor/examine-host.js';
import type { VmSettings } from '../doctor/settings.js';
import { bootsFromLegacyVirtio } from '../domain/devices/bios-boot.js';
import type { EngineStatus } from '../engine/messages.js';
import { swtpmProfileRemedy } from '../host/apparmor.js';
import { findFirewallBlocks, firewallReader } from '../host/forwarding/probe.js';
import { listBridges } from '../host/links.js';
import { findDefinedDomain } from '../host/libvirt.js';
import { lacksAddress } from '../host/local-address.js';
import { resolvePath } from '../host/mounts.js';
import { readNumaNodes } from '../host/numa.js';
import { hostProbes } from '../host/probes.js';
import { isMachineDeprecated } from '../host/qemu.js';
import { availableMemoryMib, kvmProblem } from '../host/resources.js';
import { refusesLegacyVirtio } from '../host/seabios.js';
import { measureLink } from '../host/sync-link.js';
import type { Overview } from '../monitoring/overview.js';
import { readParameters } from '../pacemaker/parameters.js';
import { nodeName } from '../pacemaker/tools.js';
import { withoutReplacedMedia } from '../state/changed-media.js';
import { inspectXenVm } from './xen-evidence.js';

/** A VM with the sync address of each of its nodes. */
export interface VmAddresses {
  readonly vm: VmSettings;
  readonly addresses: ReadonlyMap<string, string>;
  /** The Corosync link that supplies the addresses. */
  readonly link?: number | undefined;
  /** Why a parameter or an address is invalid. No addresses are known then. */
  readonly config_error?: string;
}

export async function syncAddressesOf(vm: VmSettings, readNodes?: NodeReader): Promise<VmAddresses> {
  try {
    const values = readParameters(vm.environment);
    const { addresses, corosync_link } = await addressesOf(
      values,
      (await runningInstanceReport(vm.id))?.link,
      readNodes,
    );
    return {
      vm,
      addresses: new Map([...addresses].map(([node, { address }]) => [node, address])),
      link: corosync_link,
    };
  } catch (error) {
    const { code, message } = toAgentError(error, 'unavailable');
    const isInvalid = code === 'bad-parameter' || code === 'bad-config';
    return { vm, addresses: new Map(), ...(isInvalid && { config_error: message }) };
  }
}

/** Probes whose answers all VMs share. Each runs once. */
interface SharedProbes {
  readonly firewall: ReturnType<typeof firewallReader>;
  readonly isDeprecated: typeof isMachineDeprecated;
  readonly refusesLegacy: typeof refusesLegacyVirtio;
}

export async function collectHostEvidence(
  all: readonly VmAddresses[],
  overview: Overview,
): Promise<HostEvidence> {
  const node = await nodeName().catch(() => hostname());
  const isDisabled = ({ id }: VmSettings) =>
    overview.vms.some(({ resource, protection }) => resource === id && protection.state === 'stopped');
  // Skip the VMs that need nothing from this host.
  const here = all.filter(({ vm, addresses }) => addresses.has(node) && !isDisabled(vm));
  const engines = overview.vms.flatMap(({ local }) => local.engine ?? []);
  const engineOf = ({ id }: VmSettings) => engines.find(({ resource }) => resource === id);
  const peers = new Map(
    here.flatMap(({ addresses }) => [...addresses].map(([peer, address]) => [address, peer] as const)),
  );
  const missing_addresses: string[] = [];
  for (const address of new Set(here.flatMap(({ addresses }) => addresses.get(node) ?? [])))
    if (await lacksAddress(address)) missing_addresses.push(address);
  const keys = new Set(here.flatMap(({ vm }) => keyOf(vm) ?? []));
  const keyProblem = (path: string) => checkSyncKey(path).then(() => null, messageOf);
  const shared: SharedProbes = {
    firewall: firewallReader(),
    isDeprecated: memoize(isMachineDeprecated),
    refusesLegacy: memoize(refusesLegacyVirtio),
  };
  return {
    node,
    kvm_problem: engines.some(({ accel }) => accel === 'kvm') ? null : await kvmProblem(),
    rdma: overview.vms.flatMap(({ resource, local: { engine } }) =>
      engine?.rdma ? [{ id: resource, reason: engine.rdma.reason }] : [],
    ),
    trackers: engines.map(({ tracker, tracker_reason }) => ({ name: tracker, reason: tracker_reason })),
    kernel: release(),
    available_mib: await availableMemoryMib(),
    numa_nodes: await readNumaNodes(),
    bridges: await listBridges().catch(messageOf),
    keys: new Map(await Promise.all([...keys].map(async (path) => [path, await keyProblem(path)] as const))),
    missing_addresses,
    links: await Promise.all(
      [...peers]
        .filter(([, peer]) => peer !== node)
        .map(async ([address, peer]) => ({ peer, address, ...(await measureLink(address)) })),
    ),
    vms: [
      ...(await Promise.all(here.map(({ vm }) => inspect(vm, engineOf(vm), shared)))),
      ...all.flatMap(({ vm, config_error }) =>
        config_error === undefined || isDisabled(vm) ? [] : [unusable(vm.id, engineOf(vm), config_error)],
      ),
    ],
  };
}

function keyOf({ environment }: VmSettings): string | undefined {
  const { transport, key } = readParameters(environment);
  return transport === 'tls' ? key : undefined;
}

async function inspect(
  { id, environment }: VmSettings,
  engine: EngineStatus | undefined,
  shared: SharedProbes,
): Promise<HostVm> {
  const is_running = engine !== undefined;
  try {
    const values = readParameters(environment);
    const vm = await readVm(values.config, { qemu_commandline: values.allow_qemu_commandline });
    // A running instance rejects these values or leaves them pending, but they fail the next cold boot.
    replicatedDisks(vm, values);
    const paths = pathsOf(id, process.env);
    const files = checkFiles(await withoutReplacedMedia(vm, paths), values, paths);
    // Storage that hangs must not hold back the other findings.
    const file_error = await bounded(`checking the files of ${id}`, files, limits.cluster_tool_ms).then(
      () => undefined,
      messageOf,
    );
    const { memory_mib, vcpus, host_tuning } = vm;
    const defined = await findDefinedDomain('/', vm);
    return {
      libvirt: defined && {
        ...defined,
        is_config: (await resolvePath(defined.file)) === (await resolvePath(values.config)),
      },
      ...{ id, is_running, config_error: undefined, file_error, memory_mib },
      placement: vm.xen
        ? undefined
        : { id, config: values.config, memory_mib, vcpus, ...(host_tuning && { host_tuning }) },
      peak_mib: receivePeakMib(vm, values),
      xen: vm.xen && (await inspectXenVm(id, vm, engine)),
      qemu: vm.xen
        ? undefined
        : { emulator: qemuOf(vm), wants_kvm: vm.accel === 'auto', config: values.config },
      bridges: linuxBridgesOf(vm),
      firewall_blocks: (await findFirewallBlocks(vm.interfaces, ['ip', 'ip6'], shared.firewall)).flatMap(
        (one) => one ?? [],
      ),
      port_problems: await missingForPorts(vm, hostProbes()),
      deprecated_machine: (await shared.isDeprecated(qemuOf(vm), vm.machine)) ? vm.machine : undefined,
      is_unbootable: bootsFromLegacyVirtio(vm) && (await shared.refusesLegacy(qemuOf(vm), vm.machine)),
      tpm: vm.tpm && {
        problem: await checkSwtpm().then(() => null, messageOf),
        apparmor_remedy: await swtpmProfileRemedy(),
      },
      secret_error: await checkSecrets(vm.disks).then(() => undefined, messageOf),
      exposed_password: vm.vnc?.has_password && (await isExposed(values.config)) ? values.config : undefined,
      has_host_cpu: !vm.xen && vm.cpu.split(',')[0] === 'host',
      reports_panic: vm.on_crash !== undefined || vm.guest_agent !== undefined,
    };
  } catch (error) {
    return unusable(id, engine, messageOf(error));
  }
}

function unusable(id: string, engine: EngineStatus | undefined, config_error: string): HostVm {
  const is_running = engine !== undefined;
  return { id, is_running, config_error, memory_mib: 0, bridges: [], reports_panic: false };
}
