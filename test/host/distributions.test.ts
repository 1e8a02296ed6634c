// Discovery, the engine's specification and the package dependencies on the hosts of test/fixtures/distributions.
import { readdirSync, readFileSync } from 'node:fs';
import { describe, expect, test, vi } from 'vitest';
import { driversOf } from '../../src/config/drivers.js';
import { missingOnHost } from '../../src/config/host-support.js';
import { systemBios, videoBios } from '../../src/host/bios.js';
import { installCommand } from '../../src/host/install-hint.js';
import { hostProbes, type HostProbes } from '../../src/host/probes.js';
import { DEFAULT_EMULATOR, installedEmulator, queryCapabilities } from '../../src/host/qemu.js';
import { chipsetOf } from '../../src/resolve/machine.js';
import { specOf } from '../domain/spec-of.js';
import { atImport, textOf } from '../resolve/fixture.js';

interface Facts {
  readonly installer: string;
  readonly marker: string;
  readonly packages: Readonly<Record<string, readonly string[]>>;
  readonly provides: readonly string[];
  readonly aliases: Readonly<Record<string, string>>;
  readonly other_machines: readonly string[];
  readonly absent_devices: readonly string[];
}

/** The files of the simulated host. */
const files = vi.hoisted(() => new Set<string>());
vi.mock('node:fs', async (original) => ({
  ...(await original<typeof import('node:fs')>()),
  existsSync: (path: string) => files.has(path),
}));

const read = (path: string) => readFileSync(new URL(path, import.meta.url), 'utf8');
const DISTRIBUTIONS = readdirSync(new URL('../fixtures/distributions', import.meta.url))
  .filter((name) => name.endsWith('.json'))
  .map((name) => [name, JSON.parse(read(`../fixtures/distributions/${name}`)) as Facts] as const);
const debianQemu = await queryCapabilities(DEFAULT_EMULATOR);

function install(...paths: readonly string[]): void {
  files.clear();
  for (const path of paths) files.add(path);
}

function hostOf({ marker, packages, aliases, other_machines, absent_devices }: Facts): HostProbes {
  install(marker, ...Object.values(packages).flat());
  const isExecutable = (path: string) => Promise.resolve(files.has(path));
  const machines = [
    ...Object.entries(aliases).map(([alias, name]) => ({ name, alias })),
    ...other_machines.map((name) => ({ name })),
  ];
  const devices = new Set([...debianQemu.devices].filter((name) => !absent_devices.includes(name)));
  return {
    ...hostProbes('/nonexistent'),
    isExecutable,
    installedEmulator: () => installedEmulator(isExecutable),
    capabilities: () => Promise.resolve({ ...debianQemu, machines, devices }),
    bridges: () => Promise.resolve(['br0']),
  };
}

const disk = (target: string, more = '') =>
  `<disk type='file' device='disk'><driver type='raw'/><source file='/srv/${target.length}.img'/><target ${target}/>${more}</disk>`;
const nic = (model: string) =>
  `<interface type='bridge'><source bridge='br0'/><model type='${model}'/></interface>`;

const COMMON_DEVICES = [
  ...[
    disk("dev='vda' bus='virtio'"),
    disk("dev='sda' bus='scsi'"),
    "<controller type='scsi' model='virtio-scsi'/>",
  ],
  ...[
    "<disk type='file' device='cdrom'><target dev='sdb' bus='sata'/><readonly/></disk>",
    nic('virtio'),
    nic('e1000'),
  ],
  ...[
    "<controller type='usb' model='qemu-xhci'/>",
    "<input type='tablet' bus='usb'/>",
    "<panic model='isa'/>",
  ],
  "<graphics type='vnc'/><video><model type='vga'/></video><watchdog model='i6300esb'/>",
  "<rng model='virtio'><backend model='random'>/dev/urandom</backend></rng>",
  "<tpm model='tpm-crb'><backend type='emulator' version='2.0'/></tpm>",
  "<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>",
].join('');
const RARE_DEVICES = [
  ...["<controller type='usb' model='pci-ohci'/>", nic('pcnet'), "<panic model='pvpanic'/>"],
  ...[disk("dev='vda' bus='virtio'"), disk("dev='sda' bus='usb'", '<readonly/>')],
].join('');

async function imported(host: HostProbes, machine: string, devices = COMMON_DEVICES) {
  const { vm, refusals } = await atImport(
    `<domain type='kvm'><name>vm1</name><memory unit='MiB'>512</memory><vcpu>2</vcpu><features><acpi/></features>
     <os><type arch='x86_64' machine='${machine}'>hvm</type></os><devices>${devices}</devices></domain>`,
    host,
  );
  if (!vm) throw new Error(textOf(refusals));
  return vm;
}

/** The alternatives of each dependency on QEMU or its firmware. */
function dependencies(installer: string): string[][] {
  const lists =
    installer === 'apt-get'
      ? (/^Depends: (.*)/m.exec(read('../../packaging/deb/control'))?.[1] ?? '').split(', ')
      : [...read('../../packaging/rpm/kemari.spec').matchAll(/^Requires: +\(?([^)\n]*)/gm)].map(
          ([, one = '']) => one,
        );
  return lists.filter((one) => /qemu|bios/.test(one)).map((one) => one.split(/ (?:\||or) /));
}

describe.each(DISTRIBUTIONS)('%s', (_, facts) => {
  const { installer, marker, packages, provides, aliases, other_machines, absent_devices } = facts;

  test('the package installs, and brings QEMU and its firmware', () => {
    // A virtual package without a version does not satisfy a dependency with one.
    const isPackage = (one: string) => (one.split(' ')[0] ?? '') in packages;
    const lists = dependencies(installer);
    expect(lists.filter((list) => !list.some((one) => isPackage(one) || provides.includes(one)))).toEqual([]);
    const installed = lists.flatMap((list) => list.find(isPackage)?.split(' ')[0] ?? []);
    expect(installed.sort()).toEqual(Object.keys(packages).sort());
  });

  test('the advice for a missing file installs the package that has it', () => {
    install(marker);
    for (const [what, file] of [
      ['qemu', /\/qemu-(?:kvm|system-x86_64)$/],
      ['storage_daemon', /^\/usr\/bin\/qemu-storage-daemon$/],
      ['bios', new RegExp(`^${systemBios()}$`)],
      ['video_bios', new RegExp(`^${videoBios()}$`)],
    ] as const) {
      const [owner] =
        Object.entries(packages).find(([, paths]) => paths.some((path) => file.test(path))) ?? [];
      expect(installCommand(what)).toBe(`${installer} install ${owner ?? 'no such package'}`);
    }
  });

  test.each([
    ...Object.entries(aliases),
    ...other_machines.map((name) => [name, name]),
    // A domain from another distribution keeps its chipset.
    ...['pc-q35-6.1', 'pc-i440fx-6.1'].map((name) => [
      name,
      aliases[chipsetOf(name) === 'q35' ? 'q35' : 'pc'] ?? '',
    ]),
  ])(
    'a domain with the machine type %s gets %s, and only files and devices that exist',
    async (given, type) => {
      const host = hostOf(facts);
      const vm = await imported(host, given);
      const { machine } = specOf(vm);
      expect(machine).toMatchObject({ type, hpet: !absent_devices.includes('hpet') });
      const paths = [machine.qemu, machine.storage_daemon, machine.firmware, machine.video?.firmware ?? ''];
      expect(paths.filter((path) => !files.has(path))).toEqual([]);
      expect(await missingOnHost(vm, host)).toEqual([]);
    },
  );

  test('each device that QEMU lacks is reported with a replacement', async () => {
    const host = hostOf(facts);
    const missing = await missingOnHost(await imported(host, 'pc', RARE_DEVICES), host);
    const devices = missing.map((message) => /without the device (\S+): (?:give|use) /.exec(message)?.[1]);
    expect(devices.sort()).toEqual(absent_devices.filter((name) => name !== 'hpet'));
  });
});

test('the device check covers the devices that the engine adds', async () => {
  const [[, facts]] = DISTRIBUTIONS as [(typeof DISTRIBUTIONS)[number]];
  const added = [
    'virtio-blk-pci',
    'scsi-hd',
    'ide-cd',
    'virtio-net-pci',
    'e1000',
    'tpm-crb',
    'virtio-rng-pci',
  ];
  expect(driversOf(await imported(hostOf(facts), 'q35'))).toEqual(
    expect.arrayContaining([...added, 'VGA', 'virtserialport']),
  );
});

test('an installed BIOS takes precedence over the path of the distribution', () => {
  install('/usr/bin/zypper', '/usr/share/seabios/bios-256k.bin');
  expect(systemBios()).toBe('/usr/share/seabios/bios-256k.bin');
});
