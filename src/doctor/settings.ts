import { descendants, type Element } from '../common/xml.js';
import { isNo } from '../pacemaker/cib.js';
import { readFencingSettings, timeOf, type FencingSettings } from '../pacemaker/fencing-settings.js';
import { parseConstraint } from '../pacemaker/fencing-constraint.js';
import { hazardsOf, type Hazard } from '../pacemaker/hazards.js';
import { parseScore, readResourceSettings, type ResourceSettings } from '../pacemaker/resource-settings.js';
import { makePromotableCommand, pairsOf, vmResources, type VmResource } from '../pacemaker/resources.js';

export interface VmSettings {
  readonly id: string;
  readonly resource: ResourceSettings;
  readonly hazards: readonly Hazard[];
  readonly has_fencing_constraint: boolean;
  /** Set if the resource is not a promotable clone: the command that fixes this. */
  readonly make_promotable: string | undefined;
  readonly priority: number;
  /** Its parameters, as the agent gets them. */
  readonly environment: Readonly<Record<string, string>>;
}

/** The CIB settings that affect a failover. */
export interface ClusterSettings extends FencingSettings {
  /** The CIB's validate-with. */
  readonly schema: string | undefined;
  /** Cluster nodes, excluding remote nodes. */
  readonly nodes: readonly string[];
  readonly no_quorum_policy: string | undefined;
  /** priority-fencing-delay. */
  readonly priority_delay_ms: number;
  readonly record_pending: boolean;
  /** The placement-strategy counts utilization. */
  readonly places_by_utilization: boolean;
  /** load-threshold and node-action-limit. Without a limit, Pacemaker runs two actions per core. */
  readonly throttle: { readonly threshold_percent: number; readonly action_limit: number | undefined };
  readonly vms: readonly VmSettings[];
}

/** Reads the CIB, of Pacemaker 2.1 and 3.0. Pure. */
export function readSettings(cib: Element): ClusterSettings {
  const section = (name: string) => descendants(cib, name)[0];
  const properties = section('crm_config');
  const values = properties ? pairsOf(properties) : new Map<string, string>();
  const defaults = section('op_defaults');
  const action_limit = Number(values.get('node-action-limit'));
  return {
    schema: cib.attributes.get('validate-with'),
    nodes: descendants(cib, 'node').flatMap(({ attributes }) =>
      attributes.get('type') === 'remote' ? [] : (attributes.get('uname') ?? []),
    ),
    ...readFencingSettings(cib),
    no_quorum_policy: values.get('no-quorum-policy'),
    priority_delay_ms: timeOf(values.get('priority-fencing-delay')),
    record_pending: !defaults || !isNo(pairsOf(defaults).get('record-pending')),
    places_by_utilization: (values.get('placement-strategy') ?? 'default') !== 'default',
    throttle: {
      threshold_percent: Number.parseFloat(values.get('load-threshold') ?? '80%'),
      action_limit: action_limit > 0 ? action_limit : undefined,
    },
    vms: vmResources(cib).flatMap((vm) => readVm(cib, vm)),
  };
}

function readVm(cib: Element, { id, primitive, parameters }: VmResource): VmSettings[] {
  const resource = readResourceSettings(cib, id);
  if (!resource) return [];
  const variables = [...parameters].map(([name, value]) => [`OCF_RESKEY_${name}`, value] as const);
  return [
    {
      ...{ id, resource, hazards: hazardsOf(cib, resource) },
      has_fencing_constraint: Boolean(parseConstraint(id, cib)),
      make_promotable: makePromotableCommand(cib, primitive),
      priority: parseScore(resource.meta('priority')),
      environment: { OCF_RESOURCE_INSTANCE: id, ...Object.fromEntries(variables) },
    },
  ];
}
