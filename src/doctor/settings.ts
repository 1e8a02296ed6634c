import { descendants, type Element } from '../common/xml.js';
import { isNo, isUnfenced, isYes } from '../pacemaker/cib.js';
import { time } from '../pacemaker/quantities.js';
import {
  makePromotableCommand,
  pairsOf,
  parentOf,
  vmResources,
  type VmResource,
} from '../pacemaker/resources.js';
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
  /** Its clone's id. */
  readonly clone: string | undefined;
  /** Set if the resource is not a promotable clone: the command that fixes this. */
  readonly make_promotable: string | undefined;
  readonly promote: { readonly timeout: string | undefined; readonly on_fail: string | undefined };
  readonly priority: number;
  readonly notify: boolean;
  /** on-fail of the level 0 monitor of the Promoted role. */
  readonly on_fail: string | undefined;
  /** Its parameters, as the agent gets them. */
  readonly environment: Readonly<Record<string, string>>;
}

/** The CIB settings that affect a failover. */
export interface ClusterSettings {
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
  readonly devices: ReadonlyMap<string, FencingDevice>;
  readonly vms: readonly VmSettings[];
}

/** Accepts up to one day. */
const TIME = time(1, 0, 86_400_000_000);

/** Returns milliseconds, or 0 if the value is missing or invalid. */
function timeOf(text: string | undefined): number {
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
  return {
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
    devices: new Map(
      primitives
        .filter(({ attributes }) => attributes.get('class') === 'stonith')
        .map(readDevice)
        .map((device) => [device.id, device]),
    ),
    vms: vmResources(cib).map((vm) => readVm(cib, vm)),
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

/** Pacemaker 2.1 renamed Master to Promoted. */
const PROMOTED: readonly string[] = ['Promoted', 'Master'];

/** Meta attributes of the primitive override those of the clone, which override the defaults. */
function readVm(cib: Element, { id, primitive, parameters }: VmResource): VmSettings {
  const clone = parentOf(cib, primitive, 'clone', 'master');
  const [defaults] = descendants(cib, 'rsc_defaults');
  const meta = [primitive, ...(clone ? [clone] : [])].map((place) => pairsOf(place, 'meta_attributes'));
  if (defaults) meta.push(pairsOf(defaults));
  const valueOf = (name: string) => meta.map((one) => one.get(name)).find((value) => value !== undefined);
  // Deeper monitors need the default recovery, which reboots the guest.
  const monitor = descendants(primitive, 'op').find(
    (op) =>
      op.attributes.get('name') === 'monitor' &&
      PROMOTED.includes(op.attributes.get('role') ?? '') &&
      Number(pairsOf(op).get('OCF_CHECK_LEVEL') ?? 0) === 0,
  );
  const promote = descendants(primitive, 'op').find((op) => op.attributes.get('name') === 'promote');
  return {
    id,
    make_promotable: makePromotableCommand(cib, primitive),
    promote: { timeout: promote?.attributes.get('timeout'), on_fail: promote?.attributes.get('on-fail') },
    clone: clone?.attributes.get('id'),
    priority: Number.parseInt(valueOf('priority') ?? '', 10) || 0,
    notify: isYes(valueOf('notify')),
    on_fail: monitor?.attributes.get('on-fail'),
    environment: Object.fromEntries([...parameters].map(([name, value]) => [`OCF_RESKEY_${name}`, value])),
  };
}
