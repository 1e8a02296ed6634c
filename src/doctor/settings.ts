import { descendants, type Element } from '../common/xml.js';
import { isNo, isUnfenced, isYes } from '../pacemaker/cib.js';
import { hazardsOf, type Hazard } from '../pacemaker/hazards.js';
import { time } from '../pacemaker/quantities.js';
import { parseScore, readResourceSettings, type ResourceSettings } from '../pacemaker/resource-settings.js';
import { makePromotableCommand, pairsOf, vmResources, type VmResource } from '../pacemaker/resources.js';
import { nonPowerFenceAgent } from '../pacemaker/power-fencing.js';

export interface FencingDevice {
  readonly id: string;
  /** `fence_ipmilan`. */
  readonly agent: string;
  /** The configured targets. Undefined if the device discovers them. */
  readonly hosts: ReadonlySet<string> | undefined;
  /** pcmk_delay_base for a target node, in milliseconds. */
  readonly delayOf: (node: string) => number;
  /** pcmk_delay_max, the limit of the random delay. */
  readonly delay_max_ms: number;
}

export interface VmSettings {
  readonly id: string;
  readonly resource: ResourceSettings;
  readonly hazards: readonly Hazard[];
  /** Set if the resource is not a promotable clone: the command that fixes this. */
  readonly make_promotable: string | undefined;
  readonly priority: number;
  /** The nodes whose instance Pacemaker has started with the metadata of release 0.2.0 or earlier. */
  readonly nodes_without_reload: readonly string[];
  /** Its parameters, as the agent gets them. */
  readonly environment: Readonly<Record<string, string>>;
}

/** The CIB settings that affect a failover. */
export interface ClusterSettings {
  /** The CIB's validate-with. */
  readonly schema: string | undefined;
  /** Cluster nodes, excluding remote nodes. */
  readonly nodes: readonly string[];
  readonly fencing: boolean;
  /** The agent of a fencing device that does not power its target off. */
  readonly non_power_agent: string | undefined;
  readonly no_quorum_policy: string | undefined;
  /** The cluster relies on watchdog-only SBD. */
  readonly diskless: boolean;
  /** priority-fencing-delay. */
  readonly priority_delay_ms: number;
  readonly record_pending: boolean;
  /** load-threshold and node-action-limit. Without a limit, Pacemaker runs two actions per core. */
  readonly throttle: { readonly threshold_percent: number; readonly action_limit: number | undefined };
  readonly devices: ReadonlyMap<string, FencingDevice>;
  readonly vms: readonly VmSettings[];
}

/** Accepts up to one day. */
const TIME = time(1, 0, 86_400_000_000);

/** Returns milliseconds, or 0 if the value is missing or invalid. */
export function timeOf(text: string | undefined): number {
  const parsed = TIME.parse((text ?? '').trim());
  return 'value' in parsed ? parsed.value / 1000 : 0;
}

/** Reads the CIB, of Pacemaker 2.1 and 3.0. Pure. */
export function readSettings(cib: Element): ClusterSettings {
  const section = (name: string) => descendants(cib, name)[0];
  const properties = section('crm_config');
  const values = properties ? pairsOf(properties) : new Map<string, string>();
  const either = (...names: readonly string[]) => names.map((name) => values.get(name)).find(Boolean);
  const primitives = descendants(cib, 'primitive');
  const watchdog = either('stonith-watchdog-timeout', 'fencing-watchdog-timeout') ?? '0';
  const defaults = section('op_defaults');
  const action_limit = Number(values.get('node-action-limit'));
  return {
    schema: cib.attributes.get('validate-with'),
    nodes: descendants(cib, 'node').flatMap(({ attributes }) =>
      attributes.get('type') === 'remote' ? [] : (attributes.get('uname') ?? []),
    ),
    fencing: properties === undefined || !isUnfenced(properties),
    non_power_agent: nonPowerFenceAgent(cib),
    no_quorum_policy: values.get('no-quorum-policy'),
    // A negative value makes Pacemaker calculate the timeout.
    diskless: isYes(values.get('have-watchdog')) && (watchdog.startsWith('-') || timeOf(watchdog) > 0),
    priority_delay_ms: timeOf(values.get('priority-fencing-delay')),
    record_pending: !defaults || !isNo(pairsOf(defaults).get('record-pending')),
    throttle: {
      threshold_percent: Number.parseFloat(values.get('load-threshold') ?? '80%'),
      action_limit: action_limit > 0 ? action_limit : undefined,
    },
    devices: new Map(
      primitives
        .filter(({ attributes }) => attributes.get('class') === 'stonith')
        .map(readDevice)
        .map((device) => [device.id, device]),
    ),
    vms: vmResources(cib).flatMap((vm) => readVm(cib, vm)),
  };
}

function wordsOf(text = ''): string[] {
  return text.split(/[;,\s]+/).filter((word) => word !== '');
}

/** Reads `n1:2;n2:5`. */
function byNode(text: string | undefined): Map<string, string> {
  const entries = wordsOf(text).map((entry) => /^([^:=]+)[:=](.+)$/.exec(entry));
  return new Map(entries.flatMap((entry) => (entry ? [[entry[1] ?? '', entry[2] ?? ''] as const] : [])));
}

function readDevice(primitive: Element): FencingDevice {
  const values = pairsOf(primitive, 'instance_attributes');
  const base = values.get('pcmk_delay_base') ?? '';
  const delays = byNode(base);
  const hosts = [...wordsOf(values.get('pcmk_host_list')), ...byNode(values.get('pcmk_host_map')).keys()];
  return {
    id: primitive.attributes.get('id') ?? '',
    agent: primitive.attributes.get('type') ?? '',
    hosts: hosts.length > 0 ? new Set(hosts) : undefined,
    delayOf: (node) => timeOf(delays.get(node) ?? base),
    delay_max_ms: timeOf(values.get('pcmk_delay_max')),
  };
}

function readVm(cib: Element, { id, primitive, parameters }: VmResource): VmSettings[] {
  const resource = readResourceSettings(cib, id);
  if (!resource) return [];
  const variables = [...parameters].map(([name, value]) => [`OCF_RESKEY_${name}`, value] as const);
  return [
    {
      ...{ id, resource, hazards: hazardsOf(cib, resource) },
      make_promotable: makePromotableCommand(cib, primitive),
      priority: parseScore(resource.meta('priority')),
      nodes_without_reload: nodesWithoutReload(cib, id),
      environment: { OCF_RESOURCE_INSTANCE: id, ...Object.fromEntries(variables) },
    },
  ];
}

/** The scheduler takes the list of non-reloadable parameters from the operation history, not from the metadata. */
function nodesWithoutReload(cib: Element, resource: string): string[] {
  const isOld = ({ attributes }: Element) =>
    attributes.get('id') === `${resource}_last_0` &&
    attributes.get('operation') !== 'stop' &&
    ['0', '8'].includes(attributes.get('rc-code') ?? '') &&
    (attributes.get('op-force-restart') ?? '').trim() !== '';
  return descendants(cib, 'node_state')
    .filter((state) => descendants(state, 'lrm_rsc_op').some(isOld))
    .flatMap(({ attributes }) => attributes.get('uname') ?? []);
}
