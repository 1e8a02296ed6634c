import { mkdir, stat } from 'node:fs/promises';
import { dirname, parse, resolve } from 'node:path';
import { createDurably, writeDurably } from '../common/durable-file.js';
import { AgentError, messageOf } from '../common/error.js';
import { shellWord } from '../common/shell-word.js';
import { writeAll } from '../common/write-all.js';
import { find } from '../common/xml.js';
import { missingOnHost } from '../config/host-support.js';
import { readConfigFile } from '../config/read-config.js';
import { nameOfSource } from '../domain/disk-source.js';
import type { Refusal } from '../domain/finding.js';
import { parseDomain, type Allowed } from '../domain/read-domain.js';
import type { Disk, Vm } from '../domain/vm.js';
import { isLocalFileSystem, mountContaining } from '../host/mounts.js';
import { hostProbes } from '../host/probes.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import { resolveForImport } from '../resolve/resolve-domain.js';
import { formatFindings } from './check-config.js';
import { parseBridges, parseDrops } from './import-options.js';

export interface ImportOptions {
  readonly file: string;
  readonly output: string | undefined;
  readonly force: boolean;
  readonly allowed: Allowed;
  /** The values of `--bridge` and `--drop`, as typed. */
  readonly bridge: readonly string[];
  readonly drop: readonly string[];
}

/** Maximum length of a resource name. */
const RESOURCE_MAX = 64;

/** Matches display passwords, and credentials in disk sources, SMBIOS strings or metadata. */
const SECRET = /passw|passphrase|secret|credential|<cookie/i;

/** `kemari import FILE [OUTPUT]`: writes a resolved copy of a libvirt domain and prints the next steps. */
export async function importDomain(options: ImportOptions): Promise<number> {
  const { file, allowed } = options;
  const choices = { allowed, bridges: parseBridges(options.bridge), drop: parseDrops(options.drop) };
  const document = parseDomain(await readConfigFile(file), file);
  const host = hostProbes();
  const { vm, changes, notices, refusals } = await resolveForImport(document, choices, host);
  const name = safeName(find(document.root, 'name')?.text ?? '') ?? safeName(parse(file).name) ?? 'vm1';
  const path = resolve(options.output ?? defaultPath(name));
  await write(path, document.toString(), options.force);
  const paragraphs = [
    section('Changes:', formatFindings(file, changes)),
    section('Notices:', formatFindings(file, notices)),
    section('Problems:', formatFindings(file, refusals)),
    [`wrote ${path}`],
    section('Warnings about this host:', vm ? await missingOnHost(vm, host) : []),
    vm ? await nextSteps(vm, resourceOf(name), path, allowed) : remedies(refusals, path, options),
  ];
  writeAll(
    1,
    paragraphs
      .filter((lines) => lines.length > 0)
      .map((lines) => `${lines.join('\n')}\n`)
      .join('\n'),
  );
  return vm ? exitCode.ok : exitCode.arguments;
}

function section(title: string, lines: readonly string[]): string[] {
  return lines.length === 0 ? [] : [title, ...lines.map((line) => `  ${line}`)];
}

/** Reduces a name to the characters of a resource name. @returns undefined if none remain. */
function safeName(name: string): string | undefined {
  const words = name
    .normalize('NFKD')
    .replaceAll(/\p{M}/gu, '')
    .match(/[A-Za-z0-9][\w.-]*/g);
  return words?.join('-').slice(0, RESOURCE_MAX);
}

function defaultPath(name: string): string {
  return `/etc/kemari/${name}.xml`;
}

/** A CIB id starts with a letter, but a domain name may start with a digit. */
function resourceOf(name: string): string {
  return /^[A-Za-z]/.test(name) ? name : `vm-${name}`.slice(0, RESOURCE_MAX);
}

function remedies(refusals: readonly Refusal[], path: string, options: ImportOptions): string[] {
  const allow = options.allowed.qemu_commandline === true ? ['--allow-qemu-commandline'] : [];
  const kinds = new Set(
    refusals.flatMap(({ drop, feature }) => (drop && feature !== undefined ? [feature] : [])),
  );
  const needsBridge = refusals.some(({ text }) => text.includes('--bridge'));
  const added = [
    ...(needsBridge ? ['--bridge', 'NAME'] : []),
    ...[...kinds].flatMap((kind) => ['--drop', kind]),
  ];
  const given = [
    ...options.bridge.flatMap((value) => ['--bridge', value]),
    ...options.drop.flatMap((value) => ['--drop', value]),
  ];
  const command = (...words: string[]) => ['kemari', ...words, ...allow].map(shellWord).join(' ');
  return [
    ...section('The VM cannot run yet. Correct the problems in the new file, then check it:', [
      command('check-config', path),
    ]),
    ...section(
      'To apply the options suggested above, with their consequences, import again:',
      added.length === 0 ? [] : [command('import', options.file, path, '--force', ...given, ...added)],
    ),
  ];
}

/** Whether a writable image is on a file system that the other node cannot share. */
async function needsReplication({ source, read_only }: Disk): Promise<boolean> {
  if (read_only || source.kind !== 'local') return false;
  const file = await stat(source.path).catch(() => undefined);
  return file?.isFile() === true && isLocalFileSystem((await mountContaining(source.path)).fstype);
}

async function nextSteps(vm: Vm, resource: string, path: string, allowed: Allowed): Promise<string[]> {
  const isLocal = await Promise.all(vm.disks.map(needsReplication));
  const modes = vm.disks.flatMap(({ name }, index) => (isLocal[index] ? [`${name}:replicated`] : []));
  const parameters = [
    ...(path === defaultPath(resource) ? [] : [`config=${shellWord(path)}`]),
    ...(modes.length === 0 ? [] : [`disk_mode=${shellWord(modes.join(';'))}`]),
    ...(allowed.qemu_commandline === true ? ['allow_qemu_commandline=true'] : []),
  ];
  const files = [vm.firmware, vm.kernel, vm.initrd, ...vm.cdroms.map(({ medium }) => medium)];
  return [
    ...vm.disks.map(({ source, format }, index) =>
      isLocal[index]
        ? `${nameOfSource(source)} is on a local file system. On the other node, create a blank ${format} image of the same virtual size at that path.`
        : `Both nodes must reach the same disk at ${nameOfSource(source)}, or have a copy each (disk_mode=replicated).`,
    ),
    ...files.filter((file) => file !== undefined).map((file) => `Both nodes need an identical ${file}.`),
    'Shut the VM down, and disable its libvirt autostart or delete its VirtualDomain resource. Then run:',
    `  scp -p ${shellWord(path)} root@OTHER-NODE:${shellWord(path)}`,
    `  ${['pcs resource create', resource, 'ocf:kemari:vm', ...parameters, 'promotable'].join(' ')}`,
  ];
}

/** Writes atomically, so that a failed import leaves an existing file intact. */
async function write(path: string, text: string, force: boolean): Promise<void> {
  const mode = SECRET.test(text) ? 0o600 : 0o644;
  try {
    await mkdir(dirname(path), { recursive: true });
    if (force) await writeDurably(path, text, mode);
    else if (!(await createDurably(path, text, mode)))
      throw new AgentError(
        'refused',
        `${path} already exists: name another file, or overwrite it with --force`,
      );
  } catch (error) {
    if (error instanceof AgentError) throw error;
    throw new AgentError('state-unusable', `failed to write ${path}: ${messageOf(error)}`, { cause: error });
  }
}
