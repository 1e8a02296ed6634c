import { nameOfSource, secretFilesOf } from '../domain/disk-source.js';
import { AgentError } from '../common/error.js';
import { printable } from '../common/printable.js';
import { findAll, XmlError, type Element } from '../common/xml.js';
import { qemuOf } from '../config/engine-spec.js';
import { shellWord } from '../common/shell-word.js';
import { parseDomain, type Allowed } from '../domain/read-domain.js';
import { rankNotices } from '../domain/support/minor.js';
import type { Finding } from '../domain/finding.js';
import type { Vm } from '../domain/vm.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import { writeAll } from '../common/write-all.js';
import { hostProbes } from '../host/probes.js';
import { lacksDirectIo, NO_DIRECT_IO } from '../host/direct-io.js';
import { warnOfDuplicates } from '../ownership/duplicates.js';
import { resolveForCheck } from '../resolve/resolve-domain.js';
import { describeInterface } from './describe-interface.js';
import { readDomainInput } from './domain-input.js';

function printJson(file: string, refusals: readonly Finding[], notices: readonly Finding[], vm?: Vm): void {
  const plain = (findings: readonly Finding[]) => findings.map(({ line, text }) => ({ line, text }));
  writeAll(1, `${JSON.stringify({ file, complaints: plain(refusals), notices: plain(notices), vm })}\n`);
}

/** With `json`, an unreadable or malformed input also gives a JSON object. */
async function parseInput(file: string, json: boolean) {
  try {
    const { name, text } = await readDomainInput(file);
    return { name, text, document: parseDomain(text, name) };
  } catch (error) {
    if (json && error instanceof AgentError)
      printJson(
        file,
        [{ line: error.cause instanceof XmlError ? error.cause.line : 1, text: error.message }],
        [],
      );
    throw error;
  }
}

/** Refuses the image files on this host that the engine could not open. QEMU itself opens a CD-ROM image. */
async function refuseUnusableImages(domain: Element): Promise<Finding[]> {
  const disks = findAll(domain, 'devices/disk').filter(
    ({ attributes }) => attributes.get('device') !== 'cdrom',
  );
  const refusals: Finding[] = [];
  for (const { line, attributes } of disks.flatMap((disk) => findAll(disk, 'source'))) {
    const path = attributes.get('file');
    if (path !== undefined && (await lacksDirectIo(path)))
      refusals.push({ line, text: printable(`${path} ${NO_DIRECT_IO}`) });
  }
  return refusals;
}

/** `kemari check-config FILE`: prints the VM or all refusals, and the notices. */
export async function checkConfig({
  file,
  json,
  allowed,
}: {
  readonly file: string;
  readonly json: boolean;
  readonly allowed: Allowed;
}): Promise<number> {
  const { name, text: xml, document } = await parseInput(file, json);
  const { notices, ...report } = await resolveForCheck(document, allowed, hostProbes());
  const refusals = [...report.refusals, ...(await refuseUnusableImages(document.root))];
  const vm = refusals.length === 0 ? report.vm : undefined;
  const duplicates = vm ? await warnOfDuplicates(vm, file, xml) : [];
  if (json) printJson(file, refusals, [...notices, ...duplicates], vm);
  else {
    const { visible, minor } = rankNotices(notices);
    const labelled = [...visible, ...minor].map(({ line, text }) => ({ line, text: `notice: ${text}` }));
    labelled.push(...duplicates.map(({ line, text }) => ({ line, text: `warning: ${text}` })));
    // Refusals come last, where a long list of notices cannot hide them.
    const lines = [...(vm ? describeVm(vm) : []), ...formatFindings(name, [...labelled, ...refusals])];
    writeAll(1, `${lines.join('\n')}\n`);
  }
  return vm ? exitCode.ok : exitCode.arguments;
}

/** Formats findings as compilers do: `FILE:LINE: text`. */
export function formatFindings(file: string, findings: readonly Finding[]): string[] {
  return findings.map(({ line, text }) => `${file}:${line}: ${text}`);
}

function entropyOf({ rng }: Vm): string {
  if (!rng) return 'none';
  const source = rng.source === 'builtin' ? 'QEMU' : `/dev/${rng.source}`;
  return `virtio, ${source}${rng.rate ? `, ${rng.rate.bytes} bytes in ${rng.rate.period_ms} ms` : ''}`;
}

function displayOf({ video, vnc }: Vm): string {
  if (!video) return 'none';
  const port = vnc?.port === undefined ? 'the first free port from 5900 on' : `port ${vnc.port}`;
  return `vga, ${video.memory_mib} MiB${vnc ? `, VNC at ${vnc.address}, ${port}${vnc.has_password ? ', with a password' : ''}` : ''}`;
}

type Row = readonly [string, string];

/** The drive names, in the order in which the firmware tries them. */
function bootOrder({ disks, cdroms }: Vm): string {
  const tried = [...disks, ...cdroms].flatMap(({ name, boot_order }) =>
    boot_order === undefined ? [] : [{ name, boot_order }],
  );
  return tried
    .toSorted((one, other) => one.boot_order - other.boot_order)
    .map(({ name }) => name)
    .join(', ');
}

function bootRows(vm: Vm): readonly Row[] {
  if (vm.kernel === undefined) return [['boots from', bootOrder(vm)]];
  const initrd: readonly Row[] = vm.initrd === undefined ? [] : [['initrd', vm.initrd]];
  return [['kernel', vm.kernel], ...initrd, ['cmdline', vm.cmdline]];
}

function diskRow({ name, source, format, encryption, serial, read_only, bus }: Vm['disks'][number]): Row {
  const known = serial === undefined ? '' : `, serial number ${serial}`;
  return [
    `disk ${name}`,
    `${nameOfSource(source)}${format === 'raw' ? '' : `, ${format}`}${encryption ? ', LUKS' : ''}${bus ? `, ${bus === 'ide' ? 'SATA/IDE' : bus.toUpperCase()}` : ''}${known}${read_only ? ', read-only' : ''}`,
  ];
}

function optionalRow(name: string, value: string | undefined): Row[] {
  return value ? [[name, value]] : [];
}

const BASIC_LAYOUT =
  'basic, which differs from libvirt; for a guest that comes from libvirt, run kemari import';

const ACCELERATORS = { auto: 'KVM, or emulation where it cannot be used', tcg: 'emulation', xen: 'Xen' };

function describeVm(vm: Vm): string[] {
  const { sockets = 0, dies = 0, cores = 0, threads = 0 } = vm.topology ?? {};
  const topology = vm.topology
    ? ` (${sockets} sockets of ${dies} dies of ${cores} cores of ${threads} threads)`
    : '';
  const rows: readonly Row[] = [
    ['uuid', vm.uuid],
    ['memory', `${vm.memory_mib} MiB`],
    ['vCPUs', `${vm.vcpus}${vm.max_vcpus ? ` of ${vm.max_vcpus}` : ''}${topology}`],
    ['CPU model', vm.cpu],
    ['machine', vm.machine],
    ['accelerator', ACCELERATORS[vm.accel]],
    ['QEMU', qemuOf(vm)],
    ['firmware', vm.firmware ?? 'SeaBIOS'],
    ...optionalRow('PV devices', vm.xen && (vm.xen.pv_devices ? 'yes' : 'no')),
    ...optionalRow('NVRAM', vm.nvram?.path),
    ...optionalRow('TPM', vm.tpm && `${vm.tpm.model}, ${vm.tpm.path}`),
    ...bootRows(vm),
    ...vm.disks.map(diskRow),
    ...[...new Set(vm.disks.flatMap(secretFilesOf))].map((file): Row => ['secret', file]),
    ...vm.cdroms.map(({ name, medium }): Row => [`CD-ROM ${name}`, medium ?? 'empty']),
    ...vm.interfaces.map((nic): Row => ['network', describeInterface(nic)]),
    ...optionalRow(
      'PCI layout',
      vm.xen || vm.interfaces.some(({ properties }) => properties) ? undefined : BASIC_LAYOUT,
    ),
    ['entropy', entropyOf(vm)],
    ['display', displayOf(vm)],
    ['console', vm.console_log ?? '/var/log/kemari/RESOURCE.console'],
    ...optionalRow('guest agent', vm.guest_agent && (vm.guest_agent.socket ?? 'yes')),
    ...optionalRow('watchdog', vm.on_watchdog),
    ...optionalRow('arguments', vm.qemu_arguments.map(shellWord).join(' ')),
  ];
  return [vm.name, ...rows.map(([name, value]) => `  ${name.padEnd(12)} ${value}`)];
}
