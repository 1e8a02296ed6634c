import { dirname, parse, resolve } from 'node:path';
import { createDurably, mkdirDurably, writeDurably } from '../common/durable-file.js';
import { AgentError, messageOf } from '../common/error.js';
import { shellWord } from '../common/shell-word.js';
import { writeAll } from '../common/write-all.js';
import { find } from '../common/xml.js';
import { missingOnHost } from '../config/host-support.js';
import type { Finding } from '../domain/finding.js';
import { parseDomain, type Allowed } from '../domain/read-domain.js';
import { rankNotices } from '../domain/support/minor.js';
import { hostProbes } from '../host/probes.js';
import { warnOfDuplicates } from '../ownership/duplicates.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import { resolveForImport, type ImportReport } from '../resolve/resolve-domain.js';
import { formatFindings } from './check-config.js';
import { readDomainInput } from './domain-input.js';
import { parseBridges, parseDrops } from './import-options.js';
import { importSecrets } from './import-secrets.js';
import { basesByDisk, defaultPath, nextSteps } from './import-steps.js';

export interface ImportOptions {
  readonly file: string;
  readonly output: string | undefined;
  readonly force: boolean;
  readonly verbose: boolean;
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
  const { allowed } = options;
  const choices = { allowed, bridges: parseBridges(options.bridge), drop: parseDrops(options.drop) };
  const { name: file, text, isPipe } = await readDomainInput(options.file);
  const document = parseDomain(text, file);
  const hadTpm = find(document.root, 'devices/tpm') !== undefined;
  const host = hostProbes();
  const report = await resolveForImport(document, choices, host);
  const { vm, warnings, changes, notices, refusals, chains } = report;
  const name =
    safeName(find(document.root, 'name')?.text ?? '') ?? safeName(isPipe ? '' : parse(file).name) ?? 'vm1';
  const path = resolve(options.output ?? defaultPath(name));
  await write(path, document.toString(), options.force);
  const secrets = await importSecrets(document.root);
  const missing = [
    ...secrets.warnings,
    ...(vm ? await missingOnHost(vm, host) : []),
    ...chains.flatMap((one) => one.missing ?? []),
  ];
  const duplicates = vm ? await warnOfDuplicates(vm, path, document.toString()) : [];
  const bases = basesByDisk(chains);
  // A pipe cannot be read again, so the next import starts from the new file.
  const again = isPipe ? { ...options, file: path, bridge: [], drop: [] } : options;
  const paragraphs = [
    section('Warnings:', formatFindings(file, warnings)),
    section('Changes:', formatFindings(file, changes)),
    section('Notices:', formatNotices(file, notices, options.verbose)),
    section('Problems:', formatFindings(file, refusals)),
    [path, ...secrets.written].map((one) => `wrote ${one}`),
    section('Warnings about this host:', missing),
    section('Warnings about other VMs:', formatFindings(path, duplicates)),
    vm
      ? await nextSteps({
          vm,
          resource: resourceOf(name),
          path,
          allowed,
          bases,
          secrets: secrets.files,
          hadTpm,
        })
      : remedies(report, path, again),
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

export function section(title: string, lines: readonly string[]): string[] {
  return lines.length === 0 ? [] : [title, ...lines.map((line) => `  ${line}`)];
}

export function formatNotices(file: string, notices: readonly Finding[], verbose: boolean): string[] {
  const { visible, minor } = rankNotices(notices);
  if (verbose || minor.length === 0) return formatFindings(file, [...visible, ...minor]);
  const count = minor.length === 1 ? '1 minor notice is' : `${minor.length} minor notices are`;
  const kinds = [...new Set(minor.map(({ feature }) => feature))].join(', ');
  return [...formatFindings(file, visible), `${count} shown only with --verbose: ${kinds}`];
}

/** Reduces a name to the characters of a resource name. @returns undefined if none remain. */
export function safeName(name: string): string | undefined {
  const words = name
    .normalize('NFKD')
    .replaceAll(/\p{M}/gu, '')
    .match(/[A-Za-z0-9][\w.-]*/g);
  return words?.join('-').slice(0, RESOURCE_MAX);
}

/** A CIB id starts with a letter, but a domain name may start with a digit. */
export function resourceOf(name: string): string {
  return /^[A-Za-z]/.test(name) ? name : `vm-${name}`.slice(0, RESOURCE_MAX);
}

function remedies(
  { refusals, missingBridges }: ImportReport,
  path: string,
  options: ImportOptions,
): string[] {
  const allow = options.allowed.qemu_commandline === true ? ['--allow-qemu-commandline'] : [];
  const kinds = new Set(
    refusals.flatMap(({ drop, feature }) => (drop && feature !== undefined ? [feature] : [])),
  );
  const added = [
    ...missingBridges.flatMap((value) => ['--bridge', value]),
    ...[...kinds].flatMap((kind) => ['--drop', kind]),
  ];
  const given = [
    ...options.bridge.flatMap((value) => ['--bridge', value]),
    ...options.drop.flatMap((value) => ['--drop', value]),
  ];
  const command = (...words: string[]) => ['kemari', ...words, ...allow].map(shellWord).join(' ');
  if (refusals.some(({ feature }) => feature === 'architecture' || feature === 'xen-guest-type')) return [];
  // Only import pins a machine alias.
  const needsImport = refusals.some(({ feature }) => feature === 'machine-type');
  return [
    ...section('The VM cannot run yet. Correct the problems in the new file, then check it:', [
      needsImport ? command('import', path, path, '--force') : command('check-config', path),
    ]),
    ...section(
      'To apply the options suggested above, with their consequences, import again:',
      added.length === 0 ? [] : [command('import', options.file, path, '--force', ...given, ...added)],
    ),
  ];
}

/** Writes atomically, so that a failed import leaves an existing file intact. */
async function write(path: string, text: string, force: boolean): Promise<void> {
  const mode = SECRET.test(text) ? 0o600 : 0o644;
  try {
    await mkdirDurably(dirname(path));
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
