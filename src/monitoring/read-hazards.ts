// Collects the hazards that `kemari status` reports: settings and faults that would cost a guest later.
import { monotonic } from '../common/clock.js';
import { messageOf, quote } from '../common/error.js';
import type { Element } from '../common/xml.js';
import type { ClusterStatus } from '../pacemaker/cluster-status.js';
import { parseCmap } from '../pacemaker/corosync-links.js';
import type { Cmap } from '../pacemaker/corosync-timers.js';
import { fencingHazards } from '../pacemaker/fencing-hazards.js';
import { readFencingSettings } from '../pacemaker/fencing-settings.js';
import { hazardsOf, type Hazard } from '../pacemaker/hazards.js';
import { flag, resourceNames } from '../pacemaker/parameter-kinds.js';
import { quorumHazard, quorumVotes } from '../pacemaker/quorum-votes.js';
import { readResourceSettings } from '../pacemaker/resource-settings.js';
import { vmResources } from '../pacemaker/resources.js';
import { readRunningSbd } from '../pacemaker/sbd/node.js';
import { sbdHazards } from '../pacemaker/sbd/repair.js';
import { sbdTimersOf } from '../pacemaker/sbd/rules.js';
import { cib as wholeCib, cibConfiguration, corosyncMap } from '../pacemaker/tools.js';
import { ASK_MS, schedulerOf } from '../pacemaker/what-if/ask.js';
import { attributeHazards, dependsOnAttributes } from '../pacemaker/what-if/attribute-hazards.js';
import { copyOf } from '../pacemaker/what-if/cib-copy.js';
import type { InstanceStatus } from './local-instance.js';
import type { Overview } from './overview.js';

/** By resource. */
export type Hazards = ReadonlyMap<string, readonly Hazard[]>;

const NO_WATCHDOG: Hazard = {
  reason: 'no sbd feeds a watchdog on this node: it can keep running its guests after its fencing',
  next_step: 'kemari doctor',
};

/** A disabled VM has no hazards. Never throws: the overview reports a cluster that does not answer. */
export async function readHazards({ cluster, vms }: Overview): Promise<Hazards> {
  const enabled = vms.filter(({ protection }) => protection.state !== 'stopped');
  if (typeof cluster === 'string' || enabled.length === 0) return new Map();
  const [root, votes, map] = await Promise.all([
    cibConfiguration().catch(() => undefined),
    quorumVotes(),
    corosyncMap().catch(() => ''),
  ]);
  const cmap = parseCmap(map);
  const quorum = votes && quorumHazard(votes, cmap.has('quorum.device.model'));
  const sbd = root ? await readSbdHazards(root, cmap, process.geteuid?.() === 0) : [];
  const placement =
    root &&
    (await readAttributeHazards(
      root,
      enabled.map(({ resource }) => resource),
    ));
  return new Map(
    enabled.map(({ resource, protection, host_hazards, local }) => {
      const vm = root && readResourceSettings(root, resource);
      const nodes = protection.nodes.filter(({ role }) => role !== null).map(({ node }) => node);
      const fencing =
        root && !allowsUnfenced(root, resource)
          ? fencingHazards(readFencingSettings(root), cluster, nodes)
          : [];
      return [
        resource,
        [
          ...unsupportedRelease(resource, local.details, cluster),
          ...host_hazards,
          ...(root ? disabledPredecessors(root, cluster, resource) : []),
          ...(quorum ? [quorum] : []),
          ...sbd,
          ...(root && vm ? [...fencing, ...hazardsOf(root, vm)] : []),
          ...(placement?.get(resource) ?? []),
        ],
      ];
    }),
  );
}

/**
 * The faults with which diskless SBD can reset the wrong node, or the right one too late or never.
 * @param isRoot only root sees the watchdog, and the timeout in effect
 */
export async function readSbdHazards(configuration: Element, cmap: Cmap, isRoot: boolean): Promise<Hazard[]> {
  const { has_watchdog, diskless, timeouts } = readFencingSettings(configuration);
  if (!has_watchdog || !isRoot || cmap.size === 0) return [];
  const sbd = await readRunningSbd();
  if (!sbd?.watchdog) return diskless ? [NO_WATCHDOG] : [];
  if (sbd.has_disks) return [];
  const hazards = sbdHazards(sbdTimersOf(cmap, timeouts, sbd), timeouts.prefix);
  return hazards.map(({ reason, next_step }) => ({ reason, next_step }));
}

/** Runs the scheduler if a setting depends on node attributes. A failure is a hazard, because it may hide one. */
export async function readAttributeHazards(
  configuration: Element,
  resources: readonly string[],
): Promise<Hazards> {
  if (!dependsOnAttributes(configuration)) return new Map();
  try {
    const copy = copyOf(await wholeCib());
    return await attributeHazards(copy, schedulerOf(copy, monotonic() + ASK_MS), resources);
  } catch (error) {
    const hazard = {
      reason: `failed to check the rules on node attributes: ${quote(messageOf(error))}`,
      next_step: 'run the command again; if it fails again, check the configuration: crm_verify --live-check',
    };
    return new Map(resources.map((resource) => [resource, [hazard]]));
  }
}

/** Reports a local instance from before release 0.8.0. Pure. */
export function unsupportedRelease(
  resource: string,
  { node = 'this node', engine }: InstanceStatus,
  { vms }: Pick<ClusterStatus, 'vms'>,
): Hazard[] {
  if (!engine || !/^0\.[0-7]\./.test(engine.engine_version)) return [];
  const clone = vms.find(({ id }) => id === resource)?.clone ?? resource;
  return [
    {
      reason: `the instance on ${node} runs release ${engine.engine_version}, which cannot replicate with the installed release`,
      next_step: `upgrade all nodes to 0.8.0 first (see docs/upgrading.md), or disable the VM for the upgrade: pcs resource disable ${clone} --wait`,
    },
  ];
}

/** A cold boot waits until the VMs in boot_after are up. Pure. */
export function disabledPredecessors(
  cib: Element,
  { vms }: Pick<ClusterStatus, 'vms'>,
  resource: string,
): Hazard[] {
  const vm = vmResources(cib).find(({ id }) => id === resource);
  const parsed = resourceNames.parse(vm?.parameters.get('boot_after') ?? '');
  const names: readonly string[] = 'value' in parsed ? parsed.value : [];
  return vms
    .filter(({ id, disabled }) => disabled && names.includes(id))
    .map(({ id, clone }) => ({
      reason: `boot_after names ${id}, which is disabled: the guest cannot boot`,
      next_step: `run pcs resource enable ${clone ?? id}, or remove ${id} from boot_after`,
    }));
}

function allowsUnfenced(cib: Element, resource: string): boolean {
  const vm = vmResources(cib).find(({ id }) => id === resource);
  const parsed = flag.parse(vm?.parameters.get('allow_unfenced') ?? 'false');
  return 'value' in parsed && parsed.value;
}
