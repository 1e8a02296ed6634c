// Reads what the plan of an adoption needs. Changes nothing.
import { existsSync } from 'node:fs';
import { AgentError, quote } from '../../common/error.js';
import { descendants, find, type Element } from '../../common/xml.js';
import { readConfigFile } from '../../config/read-config.js';
import { addressesOf } from '../../config/sync-addresses.js';
import { examineFencing } from '../../doctor/examine-fencing.js';
import { readSettings } from '../../doctor/settings.js';
import { parseDomain } from '../../domain/read-domain.js';
import { hostProbes } from '../../host/probes.js';
import { warnOfDuplicates } from '../../ownership/duplicates.js';
import { isYes, namesOfNodes } from '../../pacemaker/cib.js';
import type { ClusterStatus } from '../../pacemaker/cluster-status.js';
import { NO_QUORUM, unavailability } from '../../pacemaker/obstacles.js';
import { valuesOf } from '../../pacemaker/parameter-texts.js';
import { FIRST_SYNC_PORT } from '../../pacemaker/parameters.js';
import { idOf, pairsOf, parentOf, type Primitive } from '../../pacemaker/resources.js';
import { freeSyncPort } from '../../pacemaker/sync-ports.js';
import { cibConfiguration, clusterStatus, fencersOf, fencingRecords } from '../../pacemaker/tools.js';
import { resolveForImport, type ImportChoices, type ImportReport } from '../../resolve/resolve-domain.js';
import { basesByDisk, defaultPath } from '../import-steps.js';
import { filesOf, type AdoptEvidence } from './plan-adopt.js';
import { describeMismatches } from './probe-machine.js';
import { formatSaved, readSaved, type Origin, type SavedDefinition } from './saved-definition.js';
import { refuse, type Session } from './session.js';
import { commandLine } from './step.js';
import { digestOf } from './survey-host.js';
import { dumpDomain, readDomainState } from './virsh.js';
import { pathsNeededBy } from './libvirt-needs.js';
import { describeHooks, describeHotPlugged, HUGE_PAGES_LOSS } from './losses.js';
import { SHUT_OFF } from './report.js';
import {
  describeDroppedSettings,
  describeVirtualDomain,
  exclusiveMounts,
  isUnmanaged,
  virtualDomains,
} from './virtual-domain.js';

export interface AdoptRequest extends Pick<
  AdoptEvidence,
  'resource' | 'import_options' | 'chosen' | 'named'
> {
  /** A domain or a VirtualDomain resource, as the operator has named it. */
  readonly name: string;
  readonly choices: ImportChoices;
}

export interface Observation {
  readonly evidence: AdoptEvidence;
  readonly cib: Element;
  readonly imported: ImportReport;
  readonly origin: Origin;
  /** What the guest loses, beyond the changes of the import. */
  readonly losses: readonly string[];
}

/** @throws AgentError if the domain cannot be imported, or a node does not answer */
export async function observe(session: Session, request: AdoptRequest): Promise<Observation> {
  const { name, resource, choices, import_options, chosen, named } = request;
  const [cib, status] = await Promise.all([cibConfiguration(), clusterStatus()]);
  const nodes = namesOfNodes(cib);
  const obstacles = [
    ...(status.quorate ? [] : [NO_QUORUM]),
    ...status.nodes.filter((node) => nodes.includes(node.name)).map(unavailability),
  ].flatMap((obstacle) => obstacle?.join(': ') ?? []);
  if (obstacles.length > 0) refuse({ reasons: obstacles });
  const former = virtualDomains(cib).find(({ id }) => id === resource);
  const saved = await readDefinition(session.me, request, cib, former);
  const document = parseDomain(saved.xml, name);
  const had_tpm = find(document.root, 'devices/tpm') !== undefined;
  const imported = await resolveForImport(document, choices, hostProbes());
  const { vm } = imported;
  if (!vm) refuse({ reasons: importProblems(imported, name) });
  const xml = document.toString();
  const bases = basesByDisk(imported.chains);
  const imports = [...new Set([...saved.origin.imports, digestOf(xml)])];
  const text = formatSaved({ ...saved, origin: { ...saved.origin, imports } });
  const { addresses } = await addressesOf(valuesOf(resource, {}));
  const free = freeSyncPort(cib, resource, []) ?? FIRST_SYNC_PORT;
  const endpoints = [...addresses].map(([node, { address, port }]) => ({
    node,
    address,
    port: port ?? free,
  }));
  const qemu_commandline = choices.allowed.qemu_commandline === true;
  const files = filesOf(resource, vm, [...bases.values()].flat());
  const candidate = { revision: 2, xml, qemu_commandline, files, endpoints } as const;
  const [reports, fencing, duplicates] = await Promise.all([
    session.survey(nodes, { resource, domain: { name: vm.name, uuid: vm.uuid }, candidate }),
    fencingProblems(cib, status),
    warnOfDuplicates(vm, defaultPath(resource), xml),
  ]);
  const all = reports.flatMap(({ host, ...report }) => (host ? [{ ...report, host }] : []));
  const own = all.find(({ node }) => node === session.me);
  if (!own || all.length < nodes.length)
    throw new AgentError(
      'protocol',
      'a node has sent an incomplete report: install the same release on all nodes',
    );
  const others = all.filter((report) => report !== own);
  const isRunning = own.libvirt !== null && own.libvirt.state !== SHUT_OFF;
  const cluster_problems = [
    ...(isRunning ? whyNoWayBack(saved.xml, name) : []),
    ...imported.chains.flatMap((chain) => chain.missing ?? []),
    ...(nodes.length < 2 ? ['the cluster has only one node: add a node for the replica'] : []),
    ...configurationProblems(cib, status, resource, session.me, former),
    ...(await otherManagers(cib, resource, vm.name)),
    ...fencing,
    ...(await describeMismatches(own, others, session.env)),
    ...duplicates.filter(({ kind }) => kind === 'disk').map((one) => one.text),
  ];
  const evidence: AdoptEvidence = {
    ...{ resource, vm, had_tpm, bases, import_options, chosen, named, cluster_problems, own, others },
    saved: { text, digest: digestOf(text), imports },
    config_digest: digestOf(xml),
    exclusive_mounts: exclusiveMounts(cib),
    has_virtual_domain: former !== undefined,
    had_virtual_domain: saved.origin.virtual_domain !== null,
  };
  const warnings = [...imported.warnings, ...duplicates];
  const losses = [
    HUGE_PAGES_LOSS,
    ...(isRunning ? await describeHotPlugged(saved.xml) : []),
    ...(await describeHooks()),
    ...(former ? describeDroppedSettings(former) : []),
  ];
  return { evidence, cib, imported: { ...imported, warnings }, origin: saved.origin, losses };
}

async function domainNameOf({ parameters }: Primitive): Promise<string | undefined> {
  const config = parameters.get('config') ?? '';
  const text = await readConfigFile(config).catch(() => undefined);
  return text === undefined ? undefined : find(parseDomain(text, config).root, 'name')?.text;
}

/** libvirt's definition counts as long as libvirt has the domain. */
async function readDefinition(
  me: string,
  { name, resource }: AdoptRequest,
  cib: Element,
  former: Primitive | undefined,
): Promise<SavedDefinition> {
  const saved = await readSaved(resource);
  // Only a VirtualDomain resource can have another name than its domain.
  const recorded = saved?.origin.virtual_domain && find(parseDomain(saved.xml, name).root, 'name')?.text;
  const domain = (former && (await domainNameOf(former))) ?? recorded ?? name;
  const xml = await dumpDomain(domain);
  if (xml === undefined) {
    if (saved?.origin.node === me && !former) return saved;
    const remedy = saved && !former ? `on ${saved.origin.node}` : 'on the node that runs the guest';
    refuse({ reasons: [`libvirt on ${me} has no domain ${quote(domain)}: run this command ${remedy}`] });
  }
  const uuid = find(parseDomain(xml, name).root, 'uuid')?.text ?? '';
  const autostarts = (await readDomainState({ name: domain, uuid }))?.autostarts ?? false;
  const virtual_domain = former ? describeVirtualDomain(cib, former) : (saved?.origin.virtual_domain ?? null);
  return { xml, origin: { node: me, autostarts, virtual_domain, imports: saved?.origin.imports ?? [] } };
}

/** A running guest keeps a deleted file open. libvirt could not start it again if the adoption failed. */
function whyNoWayBack(xml: string, name: string): string[] {
  return pathsNeededBy(parseDomain(xml, name).root)
    .filter((path) => !existsSync(path))
    .map(
      (path) =>
        `libvirt's definition needs ${path}, which this node lacks: restore it, or remove it with virsh edit`,
    );
}

function importProblems({ refusals, missingBridges }: ImportReport, name: string): string[] {
  const kinds = new Set(refusals.flatMap(({ drop, feature }) => (drop ? (feature ?? []) : [])));
  const options = [
    ...missingBridges.flatMap((value) => ['--bridge', value]),
    ...[...kinds].flatMap((kind) => ['--drop', kind]),
  ];
  const alternative = options.length > 0 ? `, or add ${commandLine(...options)}` : '';
  return [
    ...refusals.map(({ line, text }) => `${name}:${line}: ${text}`),
    `Kemari cannot run this domain: correct these settings with virsh edit${alternative}`,
  ];
}

async function fencingProblems(cib: Element, status: ClusterStatus): Promise<string[]> {
  const settings = readSettings(cib);
  const [records, fencers] = await Promise.all([
    fencingRecords(),
    Promise.all(settings.nodes.map(async (node) => [node, await fencersOf(node)] as const)),
  ]);
  const unused = {
    corosync: undefined,
    sync: new Set<string>(),
    default_links: new Map(),
    protection: new Map(),
  };
  return examineFencing({ ...unused, settings, status, records, fencers: new Map(fencers) })
    .filter(({ verdict }) => verdict === 'bad')
    .map(({ says, remedy }) => `${says}; ${remedy ?? ''}`);
}

/** Pure. */
function configurationProblems(
  cib: Element,
  { instances }: ClusterStatus,
  resource: string,
  me: string,
  former: Primitive | undefined,
): string[] {
  const problems: string[] = [];
  if (descendants(cib, 'crm_config').some((section) => isYes(pairsOf(section).get('maintenance-mode'))))
    problems.push('the cluster is in maintenance mode: run pcs property set maintenance-mode=false');
  const taken = ['primitive', 'group', 'clone', 'bundle']
    .flatMap((type) => descendants(cib, type))
    .find((one) => one !== former?.primitive && [resource, `${resource}-clone`].includes(idOf(one)));
  if (taken)
    problems.push(`the cluster has another resource ${idOf(taken)}: rename the domain with virsh domrename`);
  if (!former) return problems;
  if (parentOf(cib, former.primitive, 'clone', 'bundle') ?? pairsOf(former.primitive).has('remote-node'))
    problems.push(`${resource} is cloned or is a guest node: follow "The single steps" in docs/migrating.md`);
  // The last node that ran it has the UEFI variables and the TPM state.
  if (!isUnmanaged(former) && !instances.some((one) => one.resource === resource && one.node === me))
    problems.push(`Pacemaker does not run ${resource} on ${me}: enable it, and run this command on its node`);
  return problems;
}

/** Another VirtualDomain resource would start the guest again after its shutdown. */
async function otherManagers(cib: Element, resource: string, domain: string): Promise<string[]> {
  const problems: string[] = [];
  for (const other of virtualDomains(cib))
    if (other.id !== resource && (await domainNameOf(other).catch(() => undefined)) === domain)
      problems.push(`the VirtualDomain resource ${other.id} manages ${domain}: run kemari adopt ${other.id}`);
  return problems;
}
