import { AgentError, quote } from '../common/error.js';
import { printable } from '../common/printable.js';
import { XmlError, parseDocument, type Element, type XmlDocument } from '../common/xml.js';
import { ElementReader } from './element-reader.js';
import { noFindings, type Assignment, type Finding, type Findings, type Refusal } from './finding.js';
import { KEMARI_NAMESPACE } from './hardware-version.js';
import { foreignKindOf, isXenDomain, platformOf } from './platform.js';
import { readRoot } from './read-root.js';
import type { Vm } from './vm.js';
import { readXenRoot } from './xen/read-root.js';

/** For `qemu`, see https://libvirt.org/drvqemu.html, "Pass-through of arbitrary qemu commands". */
const PREFIXES = {
  'http://libvirt.org/schemas/domain/qemu/1.0': 'qemu',
  'http://libvirt.org/schemas/domain/xen/1.0': 'xen',
  [KEMARI_NAMESPACE]: 'kemari',
};

/** Pacemaker 2.1.5 truncates an exit reason at this length. */
const EXIT_REASON_BYTES = 128;

/** Settings that need the administrator's explicit permission. */
export interface Allowed {
  readonly qemu_commandline?: boolean;
}

/** Findings are sorted by line. */
export interface DomainReport {
  /** Defined exactly if there is no refusal. */
  readonly vm: Vm | undefined;
  readonly refusals: readonly Refusal[];
  readonly notices: readonly Finding[];
}

/** @throws AgentError bad-config: the text is not well-formed XML. */
export function parseDomain(text: string, file: string): XmlDocument {
  if (text.includes('\0'))
    throw new AgentError('bad-config', `${file} is not text: name the file that virsh dumpxml wrote`);
  try {
    return parseDocument(text, PREFIXES);
  } catch (error) {
    if (!(error instanceof XmlError)) throw error;
    const detail = `(${printable(quote(error.message))})`;
    // The parser's messages can be long, so the remedy precedes them in the exit reason.
    const rest = error.remedy ? ` ${detail}: ${error.remedy}` : `: check it with xmllint --noout ${detail}`;
    throw new AgentError('bad-config', `${file}:${error.line}: not a libvirt domain${rest}`, {
      cause: error,
    });
  }
}

function readDomain(root: Element, allowed: Allowed, findings: Findings): Vm | undefined {
  const domain = new ElementReader(root, findings);
  const foreign = foreignKindOf(root);
  let vm: Vm | undefined;
  if (domain.name !== 'domain')
    domain.invalid('is not a libvirt <domain>: name the file that virsh dumpxml wrote');
  else if (foreign)
    domain
      .children('os')[0]
      ?.children('type')[0]
      ?.refuse(foreign, [foreign === 'architecture' ? 'arch' : 'machine']);
  else {
    const read = isXenDomain(root) ? readXenRoot : readRoot;
    vm = read(domain, platformOf(root), allowed.qemu_commandline === true);
    domain.finish();
  }
  return vm;
}

/** Reads a libvirt domain (https://libvirt.org/formatdomain.html). The result does not depend on the host. */
export function inspectDomain(root: Element, allowed: Allowed = {}): DomainReport {
  const findings = noFindings();
  const vm = readDomain(root, allowed, findings);
  const byLine = (one: Finding, other: Finding): number => one.line - other.line;
  return {
    vm: findings.refusals.length === 0 ? vm : undefined,
    refusals: findings.refusals.toSorted(byLine),
    notices: findings.notices.toSorted(byLine),
  };
}

/** The equal duplicates of elements that may appear only once. */
export function repeatedElements(root: Element): readonly Element[] {
  const findings = noFindings();
  readDomain(root, {}, findings);
  return findings.repeats;
}

/** The PCI addresses that libvirt assigns where the XML has none, also in a basic or a refused domain. */
export function libvirtAssignments(root: Element): readonly Assignment[] {
  const findings = noFindings();
  readRoot(new ElementReader(root, findings), { ...platformOf(root), isBasic: false }, false);
  return findings.assignments;
}

/** @throws AgentError bad-config: the first refusal, with its file and line. */
export function requireVm({ vm, refusals }: DomainReport, file: string): Vm {
  if (vm) return vm;
  const [first, ...more] = refusals;
  const rest = more.length === 0 ? '' : ` (and ${more.length} more: kemari check-config ${file} lists them)`;
  const location = `${file}:${first?.line ?? 1}: `;
  const refusal = `${first?.text ?? 'invalid domain'}${rest}`;
  // If Pacemaker would cut off the remedy, start with the command that prints it.
  const fits = Buffer.byteLength(location + refusal) <= EXIT_REASON_BYTES;
  throw new AgentError(
    'bad-config',
    `${location}${fits ? '' : 'refused, run kemari check-config: '}${refusal}`,
  );
}
