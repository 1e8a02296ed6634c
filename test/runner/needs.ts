// What run.sh installs and builds before each npm script.
import { select as selectBulk } from '../bench/bulk/selection.js';
import { select } from '../bench/heavy/selection.js';
import { select as selectLarge, type Part as LargePart } from '../bench/large/selection.js';
import { selects as selectsOutage } from '../bench/outage/selection.js';
import { hasKvm } from '../host-vm/host-vm.js';
import { hostVmKernel } from './select.js';
import { CLUSTER, NBD_CLIENTS, QUORUM_DEVICE, type Suite } from './suites.js';

export interface Needs {
  /** Free memory for guests. 0 means that the script runs no guest and needs no test cluster. */
  readonly memory_mib: number;
  readonly packages: readonly string[];
  /** Targets of build.sh, in build order. */
  readonly targets: readonly string[];
}

const COMPILER = ['gcc', 'libc6-dev', 'binutils'];
const QEMU = [
  'qemu-system-x86',
  'qemu-utils',
  'seabios',
  'busybox-static',
  'cpio',
  'iproute2',
  'util-linux',
  'procps',
];
const SMALL_GUESTS_MIB = 1800;

type Part = Pick<Suite, 'packages' | 'images' | 'memory_mib' | 'vitest'>;

const HOST_VM = {
  packages: ['debootstrap', 'e2fsprogs', 'xz-utils'],
  images: ['host-vm'],
  memory_mib: 3600,
} as const;

function withGuests(
  packages: readonly string[],
  targets: readonly string[],
  memory_mib = SMALL_GUESTS_MIB,
): Needs {
  return {
    memory_mib,
    packages: [...new Set([...COMPILER, ...QEMU, ...packages])],
    targets: [...new Set(['guest', ...targets])],
  };
}

export function suiteNeeds(suites: readonly Suite[]): Needs {
  if (suites.length === 0) return { memory_mib: 0, packages: [], targets: [] };
  const hostVm = suites.some((suite) => hostVmKernel(suite) !== undefined) ? [HOST_VM] : [];
  const parts: readonly Part[] = [...suites, ...hostVm];
  const scripts = suites.flatMap(({ script }) => (script && scriptNeeds(script.name, script.args)) ?? []);
  return withGuests(
    [...parts, ...scripts].flatMap(({ packages }) => packages),
    // Only Vitest files use dist/. Cargo tests run the engine of the test profile.
    [
      ...parts.flatMap(({ vitest, images = [] }) => [...(vitest === undefined ? [] : ['build']), ...images]),
      ...scripts.flatMap(({ targets }) => targets),
    ],
    Math.max(...parts.map(({ memory_mib = SMALL_GUESTS_MIB }) => memory_mib)),
  );
}

function onlyOf(args: readonly string[]): string[] {
  return args.filter((_, index) => args[index - 1] === '--only');
}

/** Prepares only the selected parts, because the real programs and the tracker's benchmark take minutes to build. */
function heavyNeeds(args: readonly string[]): Needs {
  const only = onlyOf(args);
  const { parts, withColo } = select({ only, quick: args.includes('--quick') });
  const of = (part: string, ...needs: string[]) => (parts.some((name) => name.startsWith(part)) ? needs : []);
  // The largest guest has 2.5 GiB. Kemari needs two copies, and COLO needs three beside Kemari's primary.
  const guests_mib = withColo ? 11_500 : 6500;
  return withGuests(
    [...of('heavy-jvm', 'default-jdk-headless'), ...of('heavy-redis', 'debootstrap', 'redis-tools')],
    [
      'build',
      ...of('heavy-jvm', 'guest-java'),
      ...of('heavy-redis', 'guest-debian'),
      ...of('heavy-tracker', 'measures'),
    ],
    parts.includes('heavy-tracker-16gib') ? 17_500 : guests_mib,
  );
}

/** A comparison with the last release has four copies of its guest. */
const LARGE_NEEDS: Partial<Record<LargePart, Needs>> = {
  'large-postgres': { packages: ['debootstrap', 'e2fsprogs'], targets: ['guest-disk'], memory_mib: 17_500 },
  'large-tracker': { packages: [], targets: ['measures'], memory_mib: SMALL_GUESTS_MIB },
  'large-release': { packages: [], targets: ['last-release'], memory_mib: 3000 },
  'heavy-release': {
    packages: ['default-jdk-headless', 'debootstrap', 'redis-tools'],
    targets: ['last-release', 'guest-java', 'guest-debian'],
    memory_mib: 12_000,
  },
  'versus-release': {
    packages: ['debootstrap', 'e2fsprogs', 'redis-tools', 'wrk'],
    targets: ['last-release', 'guest-pc', 'guest-debian', 'guest-disk'],
    memory_mib: 5500,
  },
};

/** Prepares only the selected parts, because their images and the last release take minutes to build. */
function largeNeeds(args: readonly string[]): Needs {
  const { parts } = selectLarge({ only: onlyOf(args), quick: args.includes('--quick') });
  // Two copies of a guest of 8.75 GiB, and the guests that it is compared with.
  const pool: Needs = { packages: [], targets: [], memory_mib: 21_000 };
  const all = parts.map((part) => LARGE_NEEDS[part] ?? pool);
  return withGuests(
    all.flatMap(({ packages }) => packages),
    ['build', ...all.flatMap(({ targets }) => targets)],
    Math.max(...all.map(({ memory_mib }) => memory_mib)),
  );
}

function bulkNeeds(args: readonly string[]): Needs {
  const only = onlyOf(args);
  const { files, database, isQcow2 } = selectBulk({ only, quick: args.includes('--quick') });
  const packages = [
    'e2fsprogs',
    ...(database.length > 0 ? ['debootstrap'] : []),
    ...(isQcow2 ? ['qemu-utils'] : []),
    ...(files.some(({ name }) => name === 'bulk-cpu') ? ['linux-perf'] : []),
  ];
  // A protected guest of 1 GiB, its replica, and two unprotected guests.
  return withGuests(packages, database.length > 0 ? ['build', 'guest-disk'] : ['build'], 4600);
}

/** Prepares only the selected parts, because Debian 13 and the last release take minutes to build. */
function machinesNeeds(args: readonly string[]): Needs {
  const only = onlyOf(args);
  const of = (suffix: string, need: string): string[] =>
    only.length === 0 || only.some((name) => name.endsWith(suffix)) ? [need] : [];
  return withGuests(of('-debian-13', 'debootstrap'), [
    'build',
    ...of('-debian-13', 'debian-13'),
    ...of('-release', 'last-release'),
  ]);
}

/** The needs of a script that runs no suite, or undefined if there is no such script. */
export function scriptNeeds(script: string, args: readonly string[]): Needs | undefined {
  const bootstrap = [...CLUSTER, 'debootstrap', 'e2fsprogs'];
  switch (script) {
    case 'test-fast':
      return { memory_mib: 0, packages: [...COMPILER, ...NBD_CLIENTS], targets: ['build'] };
    case 'fuzz':
      // libFuzzer is written in C++.
      return { memory_mib: 0, packages: [...COMPILER, 'g++'], targets: ['fuzz'] };
    case 'setup':
      // ci.sh runs the selftest afterwards.
      return hasKvm()
        ? withGuests([], ['build'])
        : withGuests(HOST_VM.packages, ['build', ...HOST_VM.images], HOST_VM.memory_mib);
    case 'demo':
      return withGuests([...CLUSTER, ...QUORUM_DEVICE], ['build']);
    case 'chaos': {
      const line = ` ${args.join(' ')}`;
      const images = [
        ...(/ --(disk|witness)/.test(line) ? ['guest-disk'] : []),
        ...(/ --pacemaker[ =]3/.test(line) ? ['debian-13'] : []),
      ];
      const quorum = / --(admin|witness|differential)/.test(line) ? QUORUM_DEVICE : [];
      const packages = [
        ...(images.length > 0 ? bootstrap : CLUSTER),
        ...quorum,
        'swtpm',
        'nftables',
        'strace',
      ];
      return withGuests(packages, ['build', ...images]);
    }
    case 'bench': {
      // A guest of 2 GiB and its replica.
      if (args.includes('--kvm')) {
        return hasKvm()
          ? withGuests([], ['build'], 5000)
          : withGuests(HOST_VM.packages, ['build', ...HOST_VM.images], 7000);
      }
      if (args.includes('--xen'))
        return withGuests(HOST_VM.packages, ['build', 'host-vm-xen'], HOST_VM.memory_mib);
      const libvirt = ['libvirt-daemon', 'libvirt-daemon-driver-qemu', 'libvirt-clients'];
      if (args.includes('--density')) {
        // Twenty small guests, each with two instances. A quick run has four, unless it names other parts.
        const memory_mib = args.includes('--quick') && !args.includes('--only') ? 4600 : 13_000;
        const packages = [...CLUSTER, ...QUORUM_DEVICE, ...libvirt, 'openssh-client', 'openssh-server'];
        return withGuests(packages, ['build', 'last-release'], memory_mib);
      }
      if (args.includes('--outage')) {
        const skip = args.filter((_, index) => args[index - 1] === '--skip');
        // Two copies of a guest of 4.5 GiB, or ten small guests.
        const memory_mib = selectsOutage({ only: onlyOf(args), skip }, 'outage-large') ? 11_300 : 7000;
        return args.includes('3.0')
          ? withGuests(bootstrap, ['build', 'guest-disk', 'debian-13'], memory_mib)
          : withGuests([...bootstrap, ...QUORUM_DEVICE], ['build', 'guest-disk'], memory_mib);
      }
      if (args.includes('--heavy')) return heavyNeeds(args);
      if (args.includes('--large')) return largeNeeds(args);
      if (args.includes('--machines')) return machinesNeeds(args);
      if (args.includes('--bulk')) return bulkNeeds(args);
      // A protected Debian guest of 1 GiB, its replica, and an unprotected guest.
      const memory_mib = 4600;
      if (args.includes('--site')) {
        // Two copies of a guest of 4 GiB.
        const images = ['build', 'guest-pc', 'guest-debian', 'guest-disk', 'measures'] as const;
        return withGuests([...bootstrap, 'redis-tools', 'qemu-utils'], images, memory_mib + 5 * 1024);
      }
      if (args.includes('--versus')) {
        // COLO adds two more copies of that guest, and its secondary keeps a third as a cache.
        const packages = [...bootstrap, ...libvirt, 'redis-tools', 'wrk'];
        return withGuests(
          packages,
          ['build', 'guest-pc', 'guest-debian', 'guest-disk'],
          memory_mib + 3 * 1024,
        );
      }
      return args.includes('--agent') || args.includes('--cluster')
        ? withGuests([...CLUSTER, ...libvirt], ['build'], memory_mib)
        : withGuests(
            [...bootstrap, 'redis-tools', 'wrk'],
            ['build', 'guest-pc', 'guest-debian', 'guest-disk', 'measures'],
            memory_mib,
          );
    }
    default:
      return undefined;
  }
}
