// Plans what remains of a release. Pure.
//
// The resource is deleted before libvirt gets the domain. At no step can both start the guest. The proof that this node has
// the newest state comes from state.json on every node. It therefore still holds after the deletion, and is repeated then.
import type { ExportState } from '../../config/tpm-file.js';
import { newestNode } from '../../monitoring/newest-node.js';
import type { Protection } from '../../monitoring/overview.js';
import type { ConfiguredVm } from '../../pacemaker/cluster-status.js';
import type { NodeState } from '../../state/attribute.js';
import { SHUT_OFF, type ReleaseReport } from './report.js';
import type { Origin } from './saved-definition.js';
import { runOn, type Refusal, type Step } from './step.js';
import { referenceTo, VIRSH, type DomainId } from './virsh.js';

export interface ReleaseEvidence {
  readonly resource: string;
  readonly domain: DomainId;
  readonly own: ReleaseReport;
  readonly others: readonly ReleaseReport[];
  /** Undefined once the resource is deleted. */
  readonly configured: (ConfiguredVm & Pick<Protection, 'primary' | 'protected' | 'nodes'>) | undefined;
  /** The file for `virsh define`, or why libvirt must not use that file or the domain that it already has. */
  readonly definition: string | Refusal;
  /** A variant of that file, which libvirt gets instead. The release removes it with the state directory. */
  readonly adapted?: { readonly path: string; readonly text: string } | undefined;
  readonly origin: Origin | undefined;
  readonly tpm: ExportState;
  /** An interrupted adoption has left its VirtualDomain resource unmanaged. */
  readonly has_unmanaged_virtual_domain: boolean;
}

/** The stages run in this order. */
export interface ReleasePlan {
  readonly stop: readonly Step[];
  readonly remove: readonly Step[];
  readonly start: readonly Step[];
  readonly outdated: readonly { readonly node: string; readonly path: string }[];
}

const START_REMEDY = 'correct the cause, in the definition with virsh edit if necessary';

export function planRelease(evidence: ReleaseEvidence): ReleasePlan | Refusal {
  const { resource, domain, own, others, configured, definition, origin, tpm } = evidence;
  const all = [...others, own];
  if (!configured && own.libvirt && all.every(({ copies }) => copies.records.length === 0))
    return { stop: [], remove: [], start: [], outdated: [] };
  const has_run = all.some(({ durable }) => (durable?.generation ?? 0) > 0);
  const is_active = all.some((report) => report.is_active);
  const must_stop = configured !== undefined && (is_active || !configured.disabled);
  const dangers = all.flatMap((report) => whyUnsafe(evidence, report, has_run));
  if (dangers.length > 0) return { reasons: dangers };
  // A domain that runs, or that an adoption has not undefined yet, is libvirt's own.
  const is_trusted = own.libvirt !== null && (!has_run || own.libvirt.state !== SHUT_OFF);
  const reasons = [
    // A guest that runs has no final state yet. The plan is made again after its shutdown.
    ...(must_stop ? whyCannotStop(evidence, configured) : whyNotNewest(evidence, has_run)),
    ...(typeof definition === 'string' || is_trusted ? [] : definition.reasons),
  ];
  if (reasons.length > 0) return { reasons };
  const here = (...words: readonly string[]) => runOn(own.node, ...words);
  const virsh = (command: string) => here(...VIRSH, command, referenceTo({ ...domain, ...own.libvirt }));
  const clone = configured?.clone ?? resource;
  // A stop would hand a protected guest to the other node first. The ban of the primary comes last, and moves the guest.
  const isPrimary = ({ node }: ReleaseReport) => Number(node === configured?.primary);
  const bans = (configured?.primary && !configured.disabled ? others : [])
    .toSorted((one, other) => isPrimary(one) - isPrimary(other))
    .map(({ node }) => here('pcs', 'resource', 'ban', clone, node, '--wait'));
  // A node whose records an interrupted release has removed no longer knows which of its disks were replicated.
  const copiesOn = ({ copies }: ReleaseReport) =>
    own.libvirt && copies.records.length === 0
      ? [...new Set([...copies.paths, ...own.copies.paths])]
      : copies.paths;
  return {
    stop: must_stop ? [...bans, here('pcs', 'resource', 'disable', clone, '--wait')] : [],
    remove: configured
      ? [
          ...(has_run && tpm !== 'none' ? [here('kemari', 'export-tpm', resource)] : []),
          here('pcs', 'resource', 'delete', resource),
        ]
      : [],
    start: [
      ...(typeof definition === 'string' && !own.libvirt ? defineSteps(evidence, definition) : []),
      ...(origin?.autostarts && !own.libvirt?.autostarts ? [virsh('autostart')] : []),
      ...((own.libvirt?.state ?? SHUT_OFF) === SHUT_OFF ? [{ ...virsh('start'), remedy: START_REMEDY }] : []),
      ...(evidence.has_unmanaged_virtual_domain
        ? [here('pcs', 'resource', 'manage', resource, '--monitor')]
        : []),
      // The local records come last, because a repeated command needs them.
      ...all
        .filter(({ copies }) => copies.records.length > 0)
        .map(({ node, copies }) => runOn(node, 'rm', '-rf', '--one-file-system', ...copies.records)),
    ],
    outdated: has_run
      ? others.flatMap((report) => copiesOn(report).map((path) => ({ node: report.node, path })))
      : [],
  };
}

function defineSteps({ own: { node }, adapted }: ReleaseEvidence, file: string): Step[] {
  const define = runOn(node, ...VIRSH, 'define', adapted?.path ?? file);
  return adapted ? [{ node, kind: 'save', ...adapted }, define] : [define];
}

function whyUnsafe(
  { resource, own, configured }: ReleaseEvidence,
  report: ReleaseReport,
  has_run: boolean,
): string[] {
  const { node, libvirt, durable, copies } = report;
  if (durable?.journal !== undefined)
    return [
      `the shared disks lack the writes in the failover journal on ${node}: wait for its merge, and see kemari status ${resource}`,
    ];
  if (copies.is_restoring)
    return [`a restore of ${resource} has not finished on ${node}: complete kemari restore there`];
  if (report.is_active && !configured)
    return [
      `a process of the deleted resource ${resource} still runs on ${node}: wait until Pacemaker has stopped it`,
    ];
  // An adoption that ends early leaves the definitions on the other nodes as they were.
  if (!libvirt || (report === own ? !configured : !has_run && libvirt.state === SHUT_OFF)) return [];
  return !configured && !own.libvirt
    ? [`libvirt has the domain ${libvirt.name} on ${node}: run this command there, or undefine the domain`]
    : [
        `libvirt already has the domain ${libvirt.name} on ${node}, and could start a second copy: when it is shut off, undefine it with --keep-nvram --keep-tpm`,
      ];
}

function whyCannotStop(
  { resource, own }: ReleaseEvidence,
  { managed, primary, nodes, protected: is_protected }: NonNullable<ReleaseEvidence['configured']>,
): string[] {
  if (!managed)
    return [
      `Pacemaker does not manage ${resource}: end the maintenance mode, or run pcs resource manage ${resource}`,
    ];
  const has_replica = nodes.some(({ node, status }) => node === own.node && status.startsWith('in sync'));
  return primary === null || primary === own.node || (is_protected && has_replica)
    ? []
    : [
        `the guest runs on ${primary}, and cannot move to ${own.node} now: run this command on ${primary}, or see kemari status ${resource}`,
      ];
}

function whyNotNewest(
  { resource, own, others, configured, origin, tpm }: ReleaseEvidence,
  has_run: boolean,
): string[] {
  // libvirt has the domain here only after the last proof. A later step may have removed some records since.
  const is_defined = own.libvirt !== null;
  if (!has_run) {
    if (origin?.node === own.node || (own.libvirt && own.libvirt.state !== SHUT_OFF)) return [];
    return [
      origin
        ? `Kemari has not run ${resource} yet, so ${origin.node} has its data: run this command there`
        : `no node has a record that Kemari has run ${resource}: follow "The single steps back" in docs/migrating.md`,
    ];
  }
  const restart = configured
    ? `run pcs resource clear ${configured.clone ?? resource} and pcs resource enable ${configured.clone ?? resource}`
    : `create the resource ${resource} again`;
  const remedy = `${restart}, wait until the VM is protected, and repeat this command`;
  if (tpm === 'diverged')
    return [
      `libvirt and Kemari have both changed the TPM state of ${resource}: follow "Choose between two states" in docs/tpm.md`,
    ];
  if (!configured && (tpm === 'unexported' || (tpm === 'superseded' && !is_defined)))
    return [`libvirt lacks the newest TPM state of ${resource}: ${remedy}`];
  const all = [own, ...others];
  if (!all.some(({ copies }) => copies.is_replicated)) return [];
  const states = all.map(({ node, durable, copies }): [string, NodeState] => {
    const sync = copies.has_disk_data && !is_defined ? 'unknown' : 'none';
    return [node, { ...(durable ?? { generation: 0, owner: null, sync }), role: 'stopped' }];
  });
  const newest = newestNode(new Map(states));
  if (newest === undefined)
    return [`the records of the nodes do not prove which has the newest state of ${resource}: ${remedy}`];
  if (newest !== own.node)
    return [
      `${newest} has the newest state of ${resource}: run this command there. To use ${own.node}, ${remedy}`,
    ];
  if (own.copies.is_inconsistent)
    return [`a disk resync of ${resource} has not finished on ${own.node}: ${remedy}`];
  return own.copies.changed_disk === null || is_defined
    ? []
    : [`${own.copies.changed_disk} on ${own.node} was replaced or modified outside Kemari: ${remedy}`];
}
