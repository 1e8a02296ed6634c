// Builds the evidence of a cluster as pcs sets it up.
import { parseXml, type Element } from '../../src/common/xml.js';
import { readSettings } from '../../src/doctor/settings.js';
import { fencingWaitsOf } from '../../src/pacemaker/early-promotion.js';
import { promoteHazardsOf } from '../../src/pacemaker/failed-promote.js';
import type { TuneEvidence, VmEvidence } from '../../src/tune/evidence.js';

type Pairs = Readonly<Record<string, string>>;

export interface Cluster extends Partial<
  Pick<TuneEvidence, 'votes' | 'sbd' | 'uses_sbd' | 'uses_dlm' | 'is_limit_pending'>
> {
  readonly nodes?: number;
  readonly qdevice?: boolean;
  /** The hosts whose witness answers. Default: all. */
  readonly answering?: readonly string[];
  readonly key_error?: string;
  readonly lacks_device?: boolean;
  readonly cmap?: Pairs;
  readonly properties?: Pairs;
  readonly vms?: number;
  readonly vm?: Partial<VmEvidence>;
  readonly meta?: Pairs;
  readonly clone?: Pairs;
  readonly operations?: string;
  readonly constraints?: string;
  /** Fence devices. */
  readonly devices?: string;
  readonly levels?: string;
  readonly promote_on_fail?: string;
}

/** The preference outweighs the stickiness, but not the score of a replica. */
export const PREFERRED_SPARE: Cluster = {
  ...{ nodes: 3, clone: { 'clone-max': '2' }, properties: { 'dc-version': '2.1.5' } },
  constraints: '<rsc_location id="prefers" rsc="vm1-clone" node="n3" score="50"/>',
};

const nvpairs = (pairs: Pairs = {}) =>
  Object.entries(pairs)
    .map(([name, value]) => `<nvpair name="${name}" value="${value}"/>`)
    .join('');

const numbered = (prefix: string, length: number) => Array.from({ length }, (_, at) => `${prefix}${at + 1}`);

export function cibOf(cluster: Cluster): Element {
  const { nodes = 2, vms = 1, properties = {}, constraints = '' } = cluster;
  const names = numbered('n', nodes);
  const clones = numbered('vm', vms).map(
    (id) => `<clone id="${id}-clone"><meta_attributes>${nvpairs(cluster.clone)}</meta_attributes>
      <primitive id="${id}" provider="kemari" type="vm"><meta_attributes>${nvpairs(cluster.meta)}</meta_attributes>
      <operations><op id="${id}-promote" name="promote" on-fail="${cluster.promote_on_fail ?? 'demote'}"/>${cluster.operations ?? ''}</operations></primitive></clone>`,
  );
  return parseXml(`<cib><crm_config>${nvpairs(properties)}</crm_config>
    <nodes>${names.map((name) => `<node uname="${name}"/>`).join('')}</nodes>
    <resources>${clones.join('')}${cluster.devices ?? ''}</resources><fencing-topology>${cluster.levels ?? ''}</fencing-topology><constraints>${constraints}</constraints></cib>`);
}

export function evidenceOf(cluster: Cluster = {}): TuneEvidence {
  const { nodes = 2, qdevice = nodes === 2, properties = {}, key_error } = cluster;
  const [names, cib] = [numbered('n', nodes), cibOf(cluster)];
  const settings = readSettings(cib);
  const base_ms = Number(cluster.cmap?.['totem.token'] ?? 3000);
  const token_ms = base_ms + (nodes - 2) * Number(cluster.cmap?.['totem.token_coefficient'] ?? 650);
  const cmap = {
    'runtime.config.totem.token': `${token_ms}`,
    'runtime.config.totem.consensus': cluster.cmap?.['totem.consensus'] ?? `${1.2 * token_ms}`,
    'nodelist.node.0.ring0_addr': '192.0.2.1',
    ...(qdevice && { 'quorum.device.model': 'net', 'quorum.device.net.host': 'third' }),
    ...cluster.cmap,
  };
  const total = nodes + Number(qdevice);
  const members = names.map((name, at) => ({
    id: at + 1,
    name,
    votes: 1,
    has_device_vote: qdevice || undefined,
  }));
  const search =
    key_error === undefined
      ? { answering: cluster.answering ?? [...names, ...(qdevice ? ['third'] : [])] }
      : { key_error, answering: [] };
  return {
    ...{ settings, cores: 2, fence_time: { ms: 10_000, samples: 1 } },
    ...{
      sbd: cluster.sbd,
      uses_sbd: cluster.uses_sbd ?? cluster.sbd !== undefined,
      uses_dlm: cluster.uses_dlm ?? false,
    },
    is_limit_pending: cluster.is_limit_pending ?? false,
    properties: new Map(Object.entries(properties)),
    cmap: new Map(Object.entries(cmap)),
    votes: cluster.votes ?? { total, needed: Math.floor(total / 2) + 1, has_tie_breaker: false, members },
    searches: new Map(
      settings.vms.map(({ id }) => [id, { ...search, lacks_device: cluster.lacks_device ?? false }]),
    ),
    vms: settings.vms.map(({ id, resource }) => ({
      ...{ id, has_witness: false, issuer: undefined, unarmed_reason: undefined, disk_wait: undefined },
      waits: fencingWaitsOf(cib, resource),
      promote_hazards: promoteHazardsOf(cib, resource),
      ...cluster.vm,
    })),
  };
}
