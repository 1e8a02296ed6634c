import { AgentError } from '../common/error.js';
import { logLevels } from '../common/log-level.js';
import type { Environment } from '../common/paths.js';
import { ranges } from '../common/ranges.js';
import { resourceName } from './environment.js';
import {
  diskModes,
  flag,
  hostNameSuffix,
  oneOf,
  oneOfKnown,
  optional,
  path,
  paths,
  resourceNames,
  type Kind,
} from './parameter-kinds.js';
import { mebibytes, mebibytesPerSecond, microseconds, milliseconds, percent, whole } from './quantities.js';
import { syncAddresses, witnessHosts } from './sync-address.js';

/** The range from which a VM without sync_port gets its port. */
export const FIRST_SYNC_PORT = 7900;
export const LAST_SYNC_PORT = 7999;

/** The headings under which the manual and the man page list the parameters, with the most used first. */
const GROUP_TITLES = {
  vm: 'The VM and its disks',
  failover: 'Failover',
  link: 'The sync link',
  guest: 'Boot, shutdown and health checks',
  checkpoints: 'Checkpoints',
  host: 'The host',
} as const;

/** A parameter of the agent. */
export interface Parameter<T = unknown> {
  readonly group: keyof typeof GROUP_TITLES;
  readonly kind: Kind<T>;
  /** The default value. Empty if there is none, or if it is determined at run time. */
  readonly fallback: string;
  /** A change applies at the next cold boot. A change of any other parameter applies to the running VM. */
  readonly needs_cold_boot?: boolean;
  readonly short: string;
  readonly long: string;
}

function parameter<T>(one: Parameter<T>): Parameter<T> {
  return one;
}

/** The OCF parameters. Validation, metadata, help, the man page and docs/reference/parameters.md are generated from this table. */
export const parameters = {
  config: parameter({
    group: 'vm',
    kind: optional(path('/etc/kemari/vm1.xml')),
    fallback: '',
    needs_cold_boot: true,
    short: 'Path of the libvirt domain XML',
    long: `Path of the libvirt domain XML file that defines the VM. The file must describe the same guest on every
node. Host tuning and the source of a replicated disk may differ. The default is /etc/kemari/RESOURCE.xml, where
RESOURCE is the resource name. Run "kemari check-config FILE" to check the file.`,
  }),
  sync_address: parameter({
    group: 'link',
    kind: syncAddresses,
    fallback: '',
    short: 'Node addresses for replication',
    long: `The nodes that may run the VM or hold its replica, each with its IP address or host name on the replication
network: "n1:10.0.0.1;n2:10.0.0.2". Use the node names that "crm_node -l" shows. A port after an address
("n1:10.0.0.1:7901", "n1:[fd00::1]:7901") overrides sync_port for that node. If this parameter is not set, the agent
uses migration_network_suffix, then the node attribute kemari-sync-address, then the Corosync addresses. It prefers a
standby Corosync link. Use a dedicated network in production, because checkpoints can delay cluster traffic.`,
  }),
  migration_network_suffix: parameter({
    group: 'link',
    kind: hostNameSuffix,
    fallback: '',
    short: 'Host name suffix for the replication network',
    long: `Suffix that turns a node name into its host name on the replication network. The agent inserts it before
the first period: with "-sync", n1 becomes n1-sync and n1.example.org becomes n1-sync.example.org. The names of all
cluster nodes must resolve. Ignored if sync_address is set.`,
  }),
  sync_port: parameter({
    group: 'link',
    kind: optional(whole(1, 65_535)),
    fallback: '',
    short: 'TCP port for replication',
    long: `TCP port on which the nodes receive the checkpoints of this VM. Each VM needs its own port. By default, the
first start selects the lowest free port from ${FIRST_SYNC_PORT} to ${LAST_SYNC_PORT} and stores it in the meta
attribute kemari-sync-port. The VM keeps that port until the resource is deleted.`,
  }),
  transport: parameter({
    group: 'link',
    kind: oneOf('tls', 'plain'),
    fallback: 'tls',
    short: 'Encryption of replication traffic',
    long: `With "tls", the nodes use TLS 1.3 and authenticate each other with the shared key. With "plain", traffic is
neither encrypted nor authenticated. Use "plain" only on an isolated network: anyone with access to that network can
read and modify the guest.`,
  }),
  rdma: parameter({
    group: 'link',
    kind: flag,
    fallback: 'false',
    short: 'Use RDMA for the sync link',
    long: `If true, the sync link uses SMC-R where both nodes have an RDMA device, and TCP otherwise. "kemari status"
shows which one is in use, and why. The parameter transport still decides about encryption.`,
  }),
  key: parameter({
    group: 'link',
    kind: path('/etc/kemari/sync.key'),
    fallback: '/etc/kemari/sync.key',
    short: 'Path of the shared key',
    long: `Path of the key that "kemari keygen" created. The file must be identical on every node and accessible only
to root.`,
  }),
  protect: parameter({
    group: 'failover',
    kind: flag,
    fallback: 'true',
    short: 'Keep a replica of the guest',
    long: `If false, the guest keeps running without checkpoints and without a replica. A failure of its host then ends the
guest, so "kemari status --check" fails. Pacemaker refuses to move the guest. A standby of its node first builds a
replica, and then moves the guest. Setting true protects the running guest again.`,
  }),
  witness: parameter({
    group: 'failover',
    kind: witnessHosts,
    fallback: '',
    short: 'Hosts that run a witness',
    long: `The hosts that run "kemari witness", each as HOST or HOST:PORT. With a witness, the guest continues after a
node failure without waiting for the fencing. Name the host of the quorum device, if there is one. In a cluster
of three to five nodes, also name all nodes: "n1 n2 n3". The two nodes of the VM use the host of the quorum device.
Without a device, they use the first other node that answers. They read the key witness.key from the
directory of the sync key. "kemari tune" sets this parameter.`,
  }),
  failover_journal_mib: parameter({
    group: 'failover',
    kind: mebibytes(0, 2 ** 32),
    fallback: '0',
    short: 'Size of the failover journal (MiB)',
    long: `With a witness, a guest with shared disks resumes before the old primary is fenced if this size is above 0.
Until then, its writes go to a journal in the state directory. They wait for the fencing if the journal reaches
this size. The node needs twice this size, in free space and in memory. If it is destroyed before it has merged the
journal, the guest loses those writes. "kemari tune --apply --failover-journal" sets 256.`,
  }),
  failover_while_busy: parameter({
    group: 'failover',
    kind: flag,
    fallback: 'true',
    short: 'Fail over while Pacemaker waits for another resource',
    long: `Pacemaker fences and promotes only after all running actions have ended, which can take minutes. If true,
Kemari meanwhile takes the steps that the scheduler has chosen for this VM: it requests the fencing of the lost node,
and resumes the replica. If false, the guest waits for Pacemaker.`,
  }),
  sync_mode: parameter({
    group: 'checkpoints',
    kind: oneOf('adaptive', 'event', 'interval', 'compare'),
    fallback: 'adaptive',
    short: 'Checkpoint trigger',
    long: `Determines when the primary takes a checkpoint. With "event", any guest output triggers a checkpoint
immediately. With "adaptive", the primary waits up to latency_budget if it expects more output. With "interval", a
timer triggers checkpoints. With "compare", a second copy of the guest runs on the secondary, and TCP output that both
copies produce needs no checkpoint. That doubles the secondary's memory. The pair uses "adaptive" while comparing
does not pay, and for a guest with a shared disk, UEFI variables or a TPM.`,
  }),
  commit: parameter({
    group: 'checkpoints',
    kind: oneOf('pipelined', 'sync'),
    fallback: 'pipelined',
    short: 'Whether the guest waits for each acknowledgement',
    long: `With "pipelined", the guest resumes as soon as a checkpoint is captured, and only its output waits for the
acknowledgement. With "sync", the guest stays paused until the secondary acknowledges the checkpoint. If the link
fails in "sync" mode, the guest stays paused until it may run unprotected or replication recovers. Recovery can
require a new initial sync.`,
  }),
  latency_budget: parameter({
    group: 'checkpoints',
    kind: milliseconds(...ranges.latency_budget_ms),
    fallback: '5ms',
    short: 'Maximum delay for batching output',
    long: `Maximum time for which sync_mode=adaptive delays a checkpoint to collect more output. If the guest
writes faster than its pages are replicated, the primary also shortens the epochs until their transfer takes
about this long.`,
  }),
  interval: parameter({
    group: 'checkpoints',
    kind: milliseconds(...ranges.interval_ms),
    fallback: '20ms',
    short: 'Checkpoint interval',
    long: `Time between checkpoints with sync_mode=interval.`,
  }),
  paused_max: parameter({
    group: 'checkpoints',
    kind: percent(...ranges.paused_max_percent),
    fallback: '75',
    short: 'Maximum share of time paused for checkpoints (percent)',
    long: `Maximum percentage of time that the guest spends paused for checkpoints. On a slow host, this includes the
page faults after each pause. The primary delays checkpoints to stay within this limit, but epoch_age and epoch_mib
take precedence. 100 disables the limit.`,
  }),
  compression: parameter({
    group: 'checkpoints',
    kind: oneOf('auto', 'off', 'lz4', 'zstd'),
    fallback: 'auto',
    short: 'Checkpoint compression',
    long: `Compression algorithm for checkpoints. Data that does not shrink is sent uncompressed. With "auto", the
primary measures which choice is fastest on this network.`,
  }),
  references: parameter({
    group: 'checkpoints',
    kind: flag,
    fallback: 'true',
    short: 'Refer to blocks that the secondary already has',
    long: `If true, a checkpoint omits disk data that the secondary has in its replica or can read from its own disks. If false,
all data crosses the sync link. That saves CPU time on both nodes, and reads on the secondary.`,
  }),
  epoch_age: parameter({
    group: 'checkpoints',
    kind: milliseconds(...ranges.max_epoch_age_ms),
    fallback: '100ms',
    short: 'Maximum time between checkpoints',
    long: `Maximum time that the guest runs between checkpoints. While sync_mode=compare is in effect, the limit is at
least 2s. If the previous checkpoint is still unacknowledged at this limit, the primary pauses the guest. If this parameter is not set, the limit for an idle guest
is 1s. A guest is idle after one second without output, without disk writes, and with few dirty pages.`,
  }),
  epoch_mib: parameter({
    group: 'checkpoints',
    kind: mebibytes(...ranges.max_epoch_bytes),
    fallback: '16',
    short: 'Maximum data written between checkpoints (MiB)',
    long: `The primary takes a checkpoint when the guest has written this many MiB since the previous one. While the
secondary is unreachable, the guest may write 16 times this amount before it is paused.`,
  }),
  hold_mib: parameter({
    group: 'checkpoints',
    kind: mebibytes(...ranges.hold_bytes),
    fallback: '4',
    short: 'Size of the output buffer (MiB)',
    long: `Size in MiB of the buffer that holds guest output until its checkpoint is acknowledged. When the buffer is
half full, the primary pauses the guest until the acknowledgement arrives. No output is dropped.`,
  }),
  ack_timeout: parameter({
    group: 'failover',
    kind: milliseconds(...ranges.ack_timeout_ms),
    fallback: '3s',
    short: 'Checkpoint acknowledgement timeout',
    long: `The primary considers the secondary unreachable if a checkpoint is not acknowledged within this time. The
time restarts while the checkpoint is still being transmitted or applied, for up to 60 s in total.`,
  }),
  freeze_timeout: parameter({
    group: 'failover',
    kind: milliseconds(...ranges.freeze_timeout_ms),
    fallback: '60s',
    short: 'Time until a guest with suspended output is paused',
    long: `How long the guest keeps running with its output held after the secondary becomes unreachable (state
"frozen"). The primary then pauses the guest. The guest resumes when replication recovers or the secondary is
confirmed outdated, stopped or fenced. 0 disables this timeout; the buffer limits can still pause the guest.`,
  }),
  max_delay: parameter({
    group: 'failover',
    kind: milliseconds(0, 60_000),
    fallback: '0',
    short: 'Delay of replies at which the replica is given up',
    long: `A slow secondary or sync link delays every reply of the guest. With 0, the guest stays protected however long
the delay is. With a time such as 200ms, the primary gives up a replica that keeps adding a longer delay. The guest then
gets a replica on another node that runs an instance, or runs unprotected until the slow node has recovered.`,
  }),
  disk_mode: parameter({
    group: 'vm',
    kind: diskModes,
    fallback: 'auto',
    needs_cold_boot: true,
    short: 'Shared or replicated disks',
    long: `With "shared", all nodes access the same storage, such as a LUN or a file on a shared mount. "auto" is like
"shared", but the start fails if the agent cannot identify the storage. Examples are a device without a WWID and a
local NBD server. With "replicated", each node has its own copy with the same path and size, and Kemari writes to both
copies. The VM is protected only when the copies are in sync. After an outage, Kemari copies only the differences. To
set the mode per disk, use "vda:replicated;vdb:shared". Read-only disks must be identical on all nodes.
The UEFI NVRAM file and the TPM state file are shared if they are on shared storage, and replicated otherwise. To
override this, add "nvram" or "tpm" to the list, as in "nvram:shared".`,
  }),
  flush: parameter({
    group: 'vm',
    kind: oneOf('strict', 'memory'),
    fallback: 'strict',
    short: 'Durability of flushed disk writes',
    long: `With "strict", output that follows a flush is held until the flushed data is on stable storage, on both
nodes if the disk is replicated. If both nodes lose power, only writes after the last released output can be lost,
even if the guest flushed them. With "memory", output is released once both nodes have the data in memory, which
reduces latency. If both nodes lose power, some or all writes of the last epoch can then be lost, including those
confirmed to clients. That epoch can span epoch_age, the time needed to store the previous epoch, or a link outage
that has just ended. The setting applies to all disks, because output waits for the slowest one.`,
  }),
  resync_rate: parameter({
    group: 'link',
    kind: mebibytesPerSecond(...ranges.resync_mib_per_s),
    fallback: '0',
    short: 'Maximum rate of an initial sync (MiB/s)',
    long: `Maximum rate in MiB/s for copying guest RAM and replicated disks to a new replica. Set it to leave disk and
network bandwidth for other uses. Holes and zeroes do not count. The limit for RAM ends if the guest dirties memory
too fast for it. 0 means unlimited.`,
  }),
  time_catch_up: parameter({
    group: 'checkpoints',
    kind: milliseconds(...ranges.time_catch_up_max_ms),
    fallback: '15s',
    short: 'Maximum guest clock step after a pause',
    long: `Maximum step by which Kemari advances the guest clocks after a pause. With 0, the clocks stop while the
guest is paused. Without KVM, a Linux guest reports a step of 20 seconds as a lockup.`,
  }),
  wake_latency: parameter({
    group: 'host',
    kind: microseconds(...ranges.wake_latency_us),
    fallback: '0',
    short: 'CPU wake-up latency limit',
    long: `Maximum CPU wake-up latency that Kemari requests on both nodes while it takes more than 100 checkpoints per
second. 0 keeps the CPUs out of sleep states, which reduces response times but uses more power. 2000s leaves power
management unchanged.`,
  }),
  tracker: parameter({
    group: 'host',
    kind: oneOf('auto', 'pagemap-scan', 'userfaultfd', 'kvm-log', 'compare'),
    fallback: 'auto',
    needs_cold_boot: true,
    short: 'Dirty page tracking method',
    long: `"pagemap-scan" queries the kernel for dirty pages and requires Linux 6.7 or later. "userfaultfd" requires
Linux 6.1 or later. It is slower for guests that keep writing to new pages. "kvm-log" uses KVM's dirty log. It is
the fastest for large guests, and works on kernels that support neither of these, such as that of RHEL 9. "compare"
compares all guest RAM with a copy and works with any kernel. It doubles memory use and adds about 0.1 seconds per GiB
to each checkpoint. "auto" prefers "kvm-log" for a KVM guest with 2 GiB or more. Otherwise it uses the first of these
that the host supports.`,
  }),
  allow_unfenced: parameter({
    group: 'failover',
    kind: flag,
    fallback: 'false',
    short: 'Allow a cluster without fencing',
    long: `If true, the VM starts even if fencing is disabled. Two nodes can then run the guest at the same time and
corrupt its data. Use this only for tests.`,
  }),
  allow_qemu_commandline: parameter({
    group: 'vm',
    kind: flag,
    fallback: 'false',
    needs_cold_boot: true,
    short: 'Allow QEMU arguments in the domain XML',
    long: `If true, the agent passes the arguments in the qemu:commandline element to QEMU on every node. It accepts
only arguments that cannot bypass replication, such as -fw_cfg, -smbios, -rtc and some -device types. Run "kemari
check-config --allow-qemu-commandline FILE" to list the rejected arguments. If false, the agent rejects the element.`,
  }),
  boot_elsewhere: parameter({
    group: 'failover',
    kind: flag,
    fallback: 'false',
    short: 'Boot an unprotected guest on another node after a failure',
    long: `Determines where a guest restarts if its node fails while it has no replica. Its memory is lost, so it
boots from its disks. If false, the guest boots on the failed node when that node returns. If true, it boots on
another node once the failed node is fenced. This requires shared storage.
With a replicated NVRAM or TPM state file, the other node boots with the copy of its last complete sync.`,
  }),
  boot_after: parameter({
    group: 'guest',
    kind: resourceNames,
    fallback: '',
    short: 'VMs that must be up before this guest boots',
    long: `Space-separated resource names of other Kemari VMs. Each cold boot of this guest waits until they are
promoted. A VM with monitor_scripts is promoted only when its scripts succeed. The parameter has no effect on a running
guest, its replica, a failover or a switchover.`,
  }),
  monitor_scripts: parameter({
    group: 'guest',
    kind: paths('/etc/kemari/vm1-web /etc/kemari/vm1-db', 16),
    fallback: '',
    short: 'Guest health check programs',
    long: `Space-separated absolute paths of programs that check the guest. A monitor with OCF_CHECK_LEVEL=20 runs
them in sequence on the primary, within its timeout. If a program fails, the cluster stops the guest, discards its
replica and boots it again. A promote that boots the guest completes only when all programs succeed.`,
  }),
  host_scripts: parameter({
    group: 'guest',
    kind: paths('/etc/kemari/check-disks', 16),
    fallback: '',
    short: 'Host health check programs',
    long: `Space-separated absolute paths of programs that check the host. A monitor with OCF_CHECK_LEVEL=20 runs them
in addition to its built-in checks. Those cover memory errors, machine checks, temperatures and, if smartctl is
installed, disk health. If a program fails, a protected guest switches over to the secondary without losing state.`,
  }),
  autoset_utilization_cpu: parameter({
    group: 'host',
    kind: flag,
    fallback: 'true',
    short: 'Set the cpu utilization attribute',
    long: `If true, the agent sets the utilization attribute "cpu" of the resource to the number of vCPUs. The value
also applies to the secondary, which needs the CPUs after a failover.`,
  }),
  autoset_utilization_hv_memory: parameter({
    group: 'host',
    kind: flag,
    fallback: 'true',
    short: 'Set the hv_memory utilization attribute',
    long: `If true, the agent sets the utilization attribute "hv_memory" of the resource to the guest RAM in MiB. Both
the primary and the secondary use this much memory.`,
  }),
  force_stop: parameter({
    group: 'guest',
    kind: flag,
    fallback: 'false',
    short: 'Stop the guest without a graceful shutdown',
    long: `If false, the stop action asks the guest to shut down (see shutdown_mode). It forces the guest off shortly
before the operation times out. If true, it forces the guest off immediately.`,
  }),
  shutdown_mode: parameter({
    group: 'guest',
    kind: oneOfKnown(
      ['acpi', 'agent'],
      ['initctl', 'signal', 'paravirt'],
      'which Kemari does not support: use acpi or agent',
    ),
    fallback: 'acpi',
    short: 'How to request a guest shutdown',
    long: `"acpi" presses the ACPI power button. "agent" sends guest-shutdown to the QEMU guest agent. It falls back to
"acpi" if the domain has no agent channel, or if the guest agent fails or does not reply within 5 seconds.`,
  }),
  log_level: parameter({
    group: 'host',
    kind: oneOf(...logLevels),
    fallback: 'info',
    short: 'Log level',
    long: `Minimum severity of the messages written to /var/log/kemari: ${logLevels.join(', ')}.`,
  }),
} as const;

export type ParameterName = keyof typeof parameters;
type ParsedValues = {
  readonly [Name in ParameterName]: (typeof parameters)[Name] extends Parameter<infer T> ? T : never;
};
export type ParameterValues = ParsedValues & {
  readonly config: string;
  /** epoch_age is set explicitly, so it also applies to an idle guest. */
  readonly has_epoch_age: boolean;
};

/** The parameters and their names, in the order of the metadata. */
export const parameterList: readonly (readonly [ParameterName, Parameter])[] = Object.entries(parameters) as [
  ParameterName,
  Parameter,
][];

/** The parameters in their groups, for the manual and the man page. */
export function parameterGroups(): readonly { title: string; members: typeof parameterList }[] {
  return Object.entries(GROUP_TITLES).map(([group, title]) => ({
    title,
    members: parameterList.filter(([, one]) => one.group === group),
  }));
}

/** @throws AgentError bad-parameter: a value is invalid on every node */
export function readParameters(env: Environment): ParameterValues {
  const values = Object.fromEntries(
    parameterList.map(([name, one]) => [name, valueOf(name, one, env[`OCF_RESKEY_${name}`] ?? '')]),
  ) as unknown as ParsedValues;
  // A tool may validate the parameters before the resource has a name.
  const resource = env['OCF_RESOURCE_INSTANCE'] ? resourceName(env) : 'RESOURCE';
  const has_epoch_age = (env['OCF_RESKEY_epoch_age'] ?? '').trim() !== '';
  return { ...values, config: values.config ?? `/etc/kemari/${resource}.xml`, has_epoch_age };
}

function valueOf(name: string, { kind, fallback }: Parameter, given: string): unknown {
  const parsed = kind.parse(given.trim() === '' ? fallback : given);
  if ('error' in parsed) throw new AgentError('bad-parameter', `parameter ${name} ${parsed.error}`);
  return parsed.value;
}
