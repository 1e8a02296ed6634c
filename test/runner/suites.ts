// The test suites. `qemu` and `vitest` hold prefixes, and a test belongs to the suite with the longest matching prefix.
// A new QEMU test therefore runs in `engine`, a scenario in the suite that its folder names, and any other test in `npm test`.
import type { HostKernel } from '../host-vm/host-vm.js';

/** A target of build.sh. */
export type Image =
  | 'guest-pc'
  | 'guest-debian'
  | 'guest-disk'
  | 'guest-libvirt'
  | 'guest-agent'
  | 'guest-stress'
  | 'guest-tpm'
  | 'debian-13'
  | 'debian-13-clients'
  | 'debian-minimal'
  | 'debian-sid'
  | 'host-vm'
  | 'host-vm-intel'
  | 'host-vm-site'
  | 'host-vm-systemd'
  | 'host-vm-xen'
  | 'last-release';

/** A stage that runs as a whole; see stages.ts. */
export type Check =
  | 'lint'
  | 'fuzz-lint'
  | 'cargo-build'
  | 'simulator'
  | 'simulator-faults'
  | 'models'
  | 'all-models'
  | 'all-seeds'
  | 'cargo'
  | 'preload'
  | 'fuzz-seeds'
  | 'benches';

export interface Suite {
  readonly name: string;
  readonly description: string;
  /** Debian packages, in addition to the compiler and QEMU. */
  readonly packages: readonly string[];
  /** Images, in addition to the small guest. */
  readonly images?: readonly Image[];
  /** Required free memory, if two small guests need less. */
  readonly memory_mib?: number;
  readonly checks?: readonly Check[];
  /** Prefixes of test names in native/tests/qemu, such as `module::`. */
  readonly qemu?: readonly string[];
  /** Prefixes of Vitest file paths. */
  readonly vitest?: readonly string[];
  /** Prefixes of QEMU tests and Vitest files that belong to other suites and also run in this one. */
  readonly repeats?: readonly string[];
  /** Makes the QEMU tests require KVM. They run in the host VM if this machine's KVM cannot boot Linux. */
  readonly kvm?: KvmOptions;
  /** Runs the QEMU tests in dom0 of the Xen host VM. */
  readonly xen?: boolean;
  /** An npm script that is the suite's only stage. `limit_s` is the time limit that its arguments set. */
  readonly script?: {
    readonly name: 'fuzz' | 'chaos';
    readonly args: readonly string[];
    readonly limit_s?: number;
  };
  /** The suite packages or reads the manual, so a change of the manual outdates its stored result. */
  readonly ships_manual?: boolean;
  /** Prefixes of other files that the suite uses without an import. A change of them outdates its stored result. */
  readonly reads?: readonly string[];
}

interface KvmOptions {
  /** Always use the host VM, with this kernel. */
  readonly kernel?: HostKernel;
  /** The memory of the host VM, if its default is too small. */
  readonly memory_mib?: number;
  /** Other Rust tests that also run in this suite: Cargo's target selection and a name filter. */
  readonly binaries?: readonly { readonly target: readonly string[]; readonly filter?: string }[];
}

/** The packages of a test cluster. */
export const CLUSTER = [
  ...['corosync', 'pacemaker', 'pacemaker-cli-utils', 'pacemaker-resource-agents'],
  ...['pcs', 'resource-agents', 'libxml2-utils'],
];

/** The additional packages of a test cluster with a quorum device. */
export const QUORUM_DEVICE = ['corosync-qdevice', 'corosync-qnetd'];

/** The Rust unit tests also use these clients. */
export const NBD_CLIENTS = ['qemu-utils', 'libnbd-bin', 'python3-libnbd'];

/** The emulator, and the programs that the image `guest-tpm` contains. */
const TPM = ['swtpm', 'swtpm-tools', 'tpm2-tools', 'cryptsetup-bin'];

const modules = (...names: string[]) => names.map((name) => `${name}::`);
const agentTests = (folder: string, ...names: string[]) =>
  names.map((name) => `test/${folder}/${name}.agent.test.ts`);
const scenarios = (suite: string) => `test/scenarios/${suite}/`;

/** The tests that select tracker=kvm-log themselves. */
const KVM_LOG_TESTS = [...modules('kvm::dirty_log', 'kvm_log', 'kvm_swap'), 'kvm::no_page_that'];

/** `npm test` */
export const DEFAULT_SUITE: Suite = {
  name: 'default',
  description: 'Lint, unit tests, the simulator, and the core guarantees on QEMU and a cluster',
  packages: [...CLUSTER, ...QUORUM_DEVICE, ...NBD_CLIENTS, 'shellcheck', 'groff-base', 'e2fsprogs', 'git'],
  // The compiler and the linters run while the test clusters do.
  memory_mib: 3600,
  checks: ['lint', 'cargo-build', 'simulator', 'cargo', 'preload'],
  qemu: [...modules('output_commit', 'failover', 'role_reversal'), 'disks::replicated_disk_keeps'],
  vitest: ['test/', scenarios('default')],
  // The lint checks every file.
  reads: [''],
};

/** A part of the gate. It selects tests of the suites that the gate leaves out, so `--all` does not need it. */
export const CORE_SUITE: Suite = {
  name: 'core',
  description: 'Process crashes, the invariants that npm test leaves out, the packages and the upgrade',
  packages: [...CLUSTER, ...QUORUM_DEVICE, 'dpkg-dev', 'rpm', 'lintian', 'rpmlint'],
  images: ['last-release'],
  qemu: [],
  vitest: [],
  repeats: [
    ...modules('fencing_confirmation', 'torn_transactions', 'power_off'),
    ...['trackers::replica_ram_matches', 'resync::only_changed'],
    `${scenarios('faults')}crash.test.ts`,
    `${scenarios('busy')}deferred-stop.test.ts`,
    `${scenarios('busy')}steering.test.ts`,
    `${scenarios('packages')}system-packages.test.ts`,
    `${scenarios('upgrade')}in-place.test.ts`,
    `${scenarios('upgrade')}last-release.test.ts`,
  ],
  ships_manual: true,
};

/** `npm run test:long` */
export const LONG_SUITES: readonly Suite[] = [
  {
    name: 'engine',
    description: 'The engine on QEMU: startup, replication link, checkpoints, guest time',
    packages: ['stress-ng'],
    images: ['guest-stress'],
    qemu: [''],
  },
  {
    name: 'devices',
    description: 'Failover with each disk bus, NIC model, firmware and other device',
    packages: [...CLUSTER, 'ovmf', 'qemu-utils', ...TPM],
    images: ['guest-pc', 'guest-tpm'],
    qemu: [
      ...modules('devices', 'interfaces', 'buses', 'nvram', 'guest_agent', 'watchdog', 'media', 'resize'),
      ...modules('tpm'),
      'download::e1000_download',
      'output_commit::e1000_output',
    ],
    vitest: [scenarios('devices')],
  },
  {
    name: 'networks',
    description:
      'Uplink faults, port repair, firewalls, macvtap, Open vSwitch, filters, rate limits and offloads',
    packages: [...CLUSTER, 'nftables', 'iptables', 'openvswitch-switch'],
    images: ['guest-pc'],
    qemu: modules('networks'),
    vitest: [scenarios('networks')],
  },
  {
    name: 'networks-host-vm',
    description: 'VLANs on Linux bridges and the kernel datapath of Open vSwitch, in the host VM',
    packages: [],
    images: ['guest-pc'],
    qemu: modules('networks::host_vm'),
    repeats: modules('networks::filters', 'networks::ports'),
    kvm: { kernel: 'debian-13' },
  },
  {
    name: 'rdma',
    description: 'The sync link over SMC-R with Soft-RoCE, in the host VM',
    packages: [],
    qemu: modules('rdma::host_vm'),
    kvm: { kernel: 'debian-13' },
  },
  {
    name: 'engine-disks',
    description:
      "The engine's NBD server, shared and replicated disks, the failover journal, storage back ends",
    packages: [...NBD_CLIENTS, 'nbdkit', 'tgt', 'qemu-block-extra'],
    qemu: modules(
      'bulk_io',
      'disks',
      'disk_errors',
      'disk_server',
      'journal',
      'secondary_faults',
      'sparse_disks',
      'storage_backends',
    ),
  },
  {
    name: 'nfs',
    description: "Shared disks on the kernel's NFS client and server, versions 3 and 4.2, in the host VM",
    packages: [],
    images: ['host-vm'],
    qemu: modules('nfs'),
    vitest: [scenarios('nfs')],
    kvm: { kernel: 'debian-13' },
  },
  {
    name: 'nfs-cluster',
    description: 'Failovers on NFS 4.2 under Pacemaker, without and with a failover journal, in the host VM',
    packages: ['debootstrap', 'e2fsprogs', 'xz-utils'],
    images: ['host-vm-xen'],
    memory_mib: 4600,
    vitest: [scenarios('nfs-cluster')],
  },
  {
    name: 'compare',
    description: 'Compare mode on QEMU and under Pacemaker: matches, fallbacks, promotion of the follower',
    packages: [...CLUSTER, 'qemu-utils'],
    images: ['guest-pc'],
    qemu: modules('compare'),
    vitest: [scenarios('compare')],
  },
  {
    name: 'large-guests',
    description: 'The engine with a Debian guest and with up to 16 GiB of guest memory',
    packages: ['debootstrap'],
    images: ['guest-debian'],
    memory_mib: 3600,
    qemu: modules('debian', 'large'),
  },
  {
    name: 'kvm',
    description: 'Linux guests under KVM, in an emulated host VM if this machine has no KVM',
    packages: ['ovmf', 'stress-ng'],
    images: ['guest-pc', 'guest-stress', 'last-release'],
    qemu: ['kvm_'],
    repeats: modules('kvm'),
    reads: [`${scenarios('upgrade')}build-previous.sh`],
    kvm: {},
  },
  {
    name: 'kvm-large',
    description: 'A Linux guest of 3 GiB under KVM, which gets the tracker kvm-log by default',
    packages: [],
    memory_mib: 8700,
    qemu: modules('kvm_large'),
    kvm: { memory_mib: 8192 },
  },
  {
    name: 'kvm-swap',
    description: 'Guests and replicas on a host that swaps, in the host VM',
    packages: [],
    qemu: modules('kvm_swap'),
    kvm: { kernel: 'debian-13' },
  },
  {
    name: 'intel',
    description: 'kemari selftest under KVM with VMX and PML, on an Intel host that Bochs emulates',
    packages: ['debootstrap', 'e2fsprogs', 'xz-utils', 'kmod', 'xorriso'],
    images: ['host-vm-intel'],
    memory_mib: 3600,
    vitest: [scenarios('intel')],
  },
  {
    name: 'kvm-cluster',
    description: 'A failover under Pacemaker with tracker=kvm-log, in the host VM',
    packages: ['debootstrap', 'e2fsprogs', 'xz-utils'],
    images: ['host-vm-xen'],
    memory_mib: 4600,
    vitest: [scenarios('kvm-cluster')],
  },
  {
    name: 'linux-6.1',
    description: "Each dirty page tracker and a KVM guest on Debian 12's own kernel, in the host VM",
    packages: [],
    images: ['guest-pc'],
    qemu: [],
    repeats: [...KVM_LOG_TESTS, 'kvm_guest::one_vcpu', 'trackers::ram_size'],
    kvm: {
      kernel: 'debian-12',
      binaries: [
        { target: ['--lib'], filter: 'guest::dirty::' },
        { target: ['--test', 'tracker_two_mappings'] },
        { target: ['--test', 'capture_allocation'] },
      ],
    },
  },
  {
    name: 'xen',
    description:
      'Guests on Xen, with and without PV drivers, and a failover under Pacemaker, in an emulated host VM',
    packages: ['debootstrap', 'e2fsprogs', 'xz-utils'],
    images: ['host-vm-xen', 'guest-pc'],
    memory_mib: 4600,
    qemu: modules('xen'),
    xen: true,
    vitest: [scenarios('xen')],
  },
  {
    name: 'models',
    description: 'The models of the replication, fencing and disk protocols, and 20,000 simulator seeds',
    packages: [],
    checks: ['all-models', 'simulator-faults', 'all-seeds'],
  },
  {
    name: 'agent',
    description:
      'The agent against a mock cluster: start, stop, switchover, health checks, reload, validation, commands',
    packages: [...CLUSTER, 'e2fsprogs', 'ovmf'],
    vitest: [
      ...agentTests('actions', 'start', 'concurrency', 'choose-endpoints', 'disks', 'log-disk', 'names'),
      ...agentTests('actions', 'reload-agent', 'missed-reload', 'validate-all', 'validate-host'),
      ...agentTests('actions', 'failure-modes', 'live-settings', 'slow-cluster', 'deferred-start'),
      ...agentTests('actions', 'lifecycle', 'xen-orphans', 'stop', 'orphans', 'clock', 'nvram', 'promote'),
      ...agentTests('state', 'durable-state'),
      ...agentTests('ownership', 'two-vms'),
      ...agentTests('supervisor/boot', 'boot-gate', 'next-boot'),
      ...agentTests('supervisor/health', 'degraded', 'replica-watch'),
      ...agentTests('supervisor/operations', 'switchover'),
      ...agentTests('supervisor/process', 'engine-failure'),
      ...agentTests('actions/offline', 'publish-state'),
      ...agentTests('actions/monitor', 'index', 'deep', 'hanging-disk'),
      ...agentTests(
        'cli',
        'domain-cases',
        'import-domain',
        'import-report',
        'check-config',
        'help',
        'keygen',
        'fence-peer',
      ),
      ...agentTests('pacemaker', 'ocf-tester'),
      'test/config/check-need.test.ts',
    ],
  },
  {
    name: 'cluster',
    description: 'Cold boot, health checks, three nodes, two VMs',
    packages: CLUSTER,
    vitest: [scenarios('cluster')],
  },
  {
    name: 'operations',
    description:
      'Operator commands, monitoring, backup, pcs and crmsh, OCF conformance, invalid configuration',
    packages: [
      ...CLUSTER,
      ...['crmsh', 'prometheus', 'tmux', 'iputils-ping'],
      ...['debootstrap', 'e2fsprogs', 'qemu-utils', 'nbdkit', 'ovmf'],
    ],
    images: ['guest-disk'],
    ships_manual: true,
    memory_mib: 3600,
    vitest: [scenarios('operations')],
  },
  {
    name: 'admin',
    description: 'Administration under a running guest: parameters, constraints, node changes, recovery',
    packages: [...CLUSTER, ...QUORUM_DEVICE, 'nbdkit', 'nftables', 'ovmf', 'qemu-utils'],
    images: ['guest-pc'],
    vitest: [scenarios('admin')],
    ships_manual: true,
  },
  {
    name: 'push',
    description: "Pushes of the CIB, and the manual's declarations for configuration management",
    packages: [...CLUSTER, 'crmsh'],
    vitest: [scenarios('push')],
    ships_manual: true,
  },
  {
    name: 'habits',
    description: 'Host reboots in maintenance mode, the boot order of VMs, and moves to other storage',
    packages: [...CLUSTER, ...QUORUM_DEVICE, 'qemu-utils'],
    vitest: [scenarios('habits')],
  },
  {
    name: 'witness',
    description: 'A cluster with a witness: failover before the fencing ends, and kemari tune',
    packages: [...CLUSTER, ...QUORUM_DEVICE, 'tgt', 'qemu-block-extra'],
    vitest: [scenarios('witness')],
  },
  {
    name: 'busy',
    description: 'Failovers beside a busy Pacemaker, a standby during a long sync, and the deferred stop',
    packages: [...CLUSTER, ...QUORUM_DEVICE],
    vitest: [scenarios('busy')],
  },
  {
    name: 'density',
    description: 'Twenty VMs on a tuned pair survive a power failure of their node',
    packages: [...CLUSTER, ...QUORUM_DEVICE],
    memory_mib: 13_000,
    vitest: [scenarios('density')],
  },
  {
    name: 'faults',
    description: 'Process crashes, hangs and clock changes in a cluster',
    packages: [...CLUSTER, 'nbdkit', 'nftables'],
    memory_mib: 4600,
    vitest: [scenarios('faults')],
  },
  {
    name: 'matrix',
    description: 'Sequences of host, link and disk failures in a cluster',
    packages: CLUSTER,
    vitest: [scenarios('matrix')],
  },
  {
    name: 'storage',
    description: 'Replicated disks, image formats, secrets, drive changes and storage failures in a cluster',
    packages: [...CLUSTER, 'nbdkit', 'xorriso', 'tgt', 'qemu-block-extra'],
    images: ['guest-pc'],
    vitest: [scenarios('storage')],
  },
  {
    name: 'power',
    description: 'Power cuts of the whole site that lose unflushed writes, on ext4 and XFS',
    packages: [...CLUSTER, ...QUORUM_DEVICE, 'nbdkit', 'libnbd-bin', 'e2fsprogs', 'xfsprogs', 'strace'],
    vitest: [scenarios('power')],
  },
  {
    name: 'life-cycle',
    description:
      'Removing, renaming, copying and redeploying a VM, and protect=false, as the manual describes',
    packages: [...CLUSTER, 'qemu-utils', 'kmod', 'psmisc'],
    vitest: [scenarios('life-cycle')],
    ships_manual: true,
  },
  {
    name: 'databases',
    description: 'PostgreSQL and SQLite across power failures',
    packages: [...CLUSTER, 'debootstrap', 'e2fsprogs'],
    images: ['guest-disk'],
    memory_mib: 3600,
    vitest: [scenarios('databases')],
  },
  {
    name: 'ceph',
    description: 'Failover with a Ceph RBD disk',
    packages: [...CLUSTER, ...QUORUM_DEVICE, 'qemu-block-extra', 'ceph-mon', 'ceph-osd', 'ceph-common'],
    memory_mib: 3600,
    vitest: [scenarios('ceph')],
  },
  {
    name: 'libvirt',
    description: 'A Debian guest from virt-install, with BIOS and UEFI, and the TPM state of libvirt',
    packages: [
      ...CLUSTER,
      ...['libvirt-daemon', 'libvirt-daemon-driver-qemu', 'libvirt-clients', 'virtinst', 'ovmf'],
      ...TPM,
      ...['debootstrap', 'e2fsprogs', 'fdisk', 'dosfstools', 'mtools', 'openssh-client'],
    ],
    images: ['guest-libvirt', 'guest-tpm'],
    memory_mib: 3600,
    vitest: [scenarios('libvirt')],
  },
  {
    name: 'adopt',
    description: 'kemari adopt and kemari release with libvirtd and VirtualDomain, interrupted at each step',
    packages: [
      ...CLUSTER,
      ...['libvirt-daemon', 'libvirt-daemon-driver-qemu', 'libvirt-clients', 'virtinst', 'ovmf'],
      ...TPM,
      ...['debootstrap', 'e2fsprogs', 'fdisk', 'dosfstools', 'mtools', 'openssh-client', 'openssh-server'],
      ...['dnsmasq-base', 'iptables', 'sudo', 'xorriso'],
    ],
    images: ['guest-libvirt'],
    memory_mib: 3600,
    vitest: [scenarios('adopt')],
  },
  {
    name: 'virsh',
    description: 'virsh, python3-libvirt, the Prometheus exporter and virt-manager of Debian 12 and 13',
    // test/scenarios/virsh/build-clients.sh installs the same clients on Debian 13.
    packages: [
      ...[...CLUSTER, 'debootstrap', 'libvirt-clients', 'libvirt-daemon', 'libvirt-daemon-driver-qemu'],
      ...['python3-libvirt', 'prometheus-libvirt-exporter', 'virt-manager', 'gir1.2-spiceclientgtk-3.0'],
      ...['xvfb', 'xdotool', 'fonts-dejavu-core', 'librsvg2-common'],
      ...['openssh-client', 'openssh-server', 'netcat-openbsd'],
    ],
    images: ['guest-pc', 'guest-agent', 'debian-13-clients'],
    memory_mib: 3600,
    vitest: [scenarios('virsh')],
  },
  {
    name: 'debian-13',
    description: 'Failover and the order of actions on Debian 13 hosts (Pacemaker 3, QEMU 10)',
    packages: [...CLUSTER, ...QUORUM_DEVICE, 'debootstrap'],
    images: ['debian-13', 'guest-pc'],
    vitest: [scenarios('debian-13')],
  },
  {
    name: 'debian-sid',
    description: 'Failover, switchover and doctor on Debian sid, which has the newest Pacemaker and QEMU',
    packages: [...CLUSTER, 'debootstrap'],
    images: ['debian-sid'],
    vitest: [scenarios('debian-sid')],
  },
  {
    name: 'backports',
    description: "The QEMU of Debian 13's backports: upgrade from 10.0, failover, UEFI with a TPM, and KVM",
    packages: [...CLUSTER, 'debootstrap', 'e2fsprogs', 'xz-utils', 'ovmf', ...TPM],
    images: ['debian-13', 'guest-pc', 'guest-tpm', 'host-vm'],
    memory_mib: 3600,
    vitest: [scenarios('backports')],
    reads: ['native/tests/qemu/kvm'],
  },
  {
    name: 'apparmor',
    description: "Kemari's rules for the AppArmor profile of swtpm, in the host VM",
    packages: ['debootstrap', 'e2fsprogs', 'xz-utils'],
    images: ['host-vm'],
    memory_mib: 3600,
    vitest: [scenarios('apparmor')],
  },
  {
    name: 'packages',
    description: 'The .deb, the .rpm, npm install -g, and builds on Node.js 22 and 24',
    packages: [...CLUSTER, 'dpkg-dev', 'rpm', 'lintian', 'rpmlint', 'git', 'libxen-dev'],
    vitest: [scenarios('packages')],
    ships_manual: true,
  },
  {
    name: 'tutorial',
    description: 'The commands of "Getting started" on new hosts, from the packages to the return to libvirt',
    packages: [
      ...[...CLUSTER, ...QUORUM_DEVICE, 'dpkg-dev', 'ifupdown', 'bridge-utils', 'iputils-ping'],
      ...['libvirt-daemon', 'libvirt-daemon-driver-qemu', 'libvirt-clients', 'virtinst', 'qemu-utils'],
      ...['debootstrap', 'e2fsprogs', 'fdisk', 'dosfstools', 'mtools', 'openssh-client', 'openssh-server'],
    ],
    images: ['guest-libvirt'],
    memory_mib: 4600,
    vitest: [scenarios('tutorial')],
    ships_manual: true,
  },
  {
    name: 'first-run',
    description: 'A new user with sudo: the demo on Debian 12, on Debian 13 and under Podman',
    packages: ['debootstrap', 'git'],
    images: ['debian-minimal'],
    memory_mib: 3600,
    vitest: [scenarios('first-run')],
  },
  {
    name: 'selftest',
    description:
      'kemari selftest: injected faults, the .deb on Debian 12 and 13, the newest QEMU, nested KVM',
    packages: ['debootstrap', 'dpkg-dev', 'e2fsprogs', 'xz-utils', 'ovmf', 'swtpm'],
    images: ['debian-13', 'host-vm'],
    memory_mib: 3600,
    vitest: [scenarios('selftest')],
  },
  {
    name: 'upgrade',
    description: 'Updates of QEMU, the firmware, the domain XML and Kemari under a running guest',
    packages: [...CLUSTER, ...QUORUM_DEVICE, 'debootstrap', 'swtpm'],
    images: ['debian-13', 'last-release'],
    vitest: [scenarios('upgrade')],
  },
  {
    name: 'systemd',
    description:
      "A VM's scope on a host that boots systemd: OOM kill and host shutdown; the wait for replicas; the witness service",
    packages: ['debootstrap', 'e2fsprogs', 'xz-utils'],
    images: ['host-vm-systemd'],
    memory_mib: 3600,
    vitest: [scenarios('systemd')],
  },
  {
    name: 'sbd',
    description:
      'Diskless SBD on emulated hosts with a watchdog: tune, power cuts, a hung host, splits and reboots',
    packages: ['debootstrap', 'e2fsprogs', 'xz-utils', 'qemu-utils', 'openssh-client'],
    images: ['host-vm-site'],
    memory_mib: 7000,
    vitest: [scenarios('sbd')],
    ships_manual: true,
  },
  {
    name: 'tools',
    description: 'The test cluster, the demo, the fuzz targets and the benchmark programs',
    packages: [...CLUSTER, ...QUORUM_DEVICE],
    checks: ['fuzz-lint', 'fuzz-seeds', 'benches'],
    qemu: modules('floor'),
    vitest: ['test/lab/', 'test/bench/', 'test/runner/fuzz.test.ts', scenarios('tools')],
  },
];
