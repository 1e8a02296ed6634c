// Tells the operator what to do when a guest does not boot, or a node gets no replica. Pure.
import { eraOf } from '../../common/era.js';
import type { StoreSummaries } from '../../common/store-summary.js';
import { formatTimestamp } from '../../common/timestamp.js';
import type { Candidate, CandidateDisk } from '../../config/candidate.js';
import type { DurableState } from '../../state/durable-state.js';
import { isNew } from '../../state/durable-transition.js';
import type { BootEvidence } from '../../fencing/promotion/evidence.js';
import { isNewer, mayHaveLostState } from '../../fencing/promotion/compare-states.js';
import { waitForStores } from '../../fencing/promotion/device-stores.js';
import type { Advice } from './attributes.js';
import {
  covers,
  lacksDigests,
  needsDigests,
  rivalsOf,
  type FirstStartEvidence,
} from './decide-first-start.js';

export interface AdviceEvidence
  extends FirstStartEvidence, StoreSummaries, Pick<BootEvidence, 'copies' | 'awaited_vm'> {
  readonly resource: string;
  /** The ID of the resource's clone. */
  readonly clone: string;
  readonly durable: DurableState;
  /** This node offers a cold boot. */
  readonly may_boot: boolean;
  /** A local disk is inconsistent. */
  readonly is_inconsistent: boolean;
  /** The VM has replicated disks. */
  readonly has_copies?: boolean;
  /** See `Rejoin`. */
  readonly kept_from: string | undefined;
  /** This node's sync address, if the host lacks it. */
  readonly missing_address?: string | undefined;
}

/** For a node with an empty engine. Returns undefined if the cluster needs no decision of the operator. */
export function advise(evidence: AdviceEvidence): Advice | undefined {
  const { resource, me, durable, peer_disks, kept_from } = evidence;
  const wait = evidence.copies?.wait;
  if (wait?.binds_forced) return wait.advice;
  if (kept_from !== undefined) {
    return {
      reason: `${me} keeps its disks, because they may have writes that the force-booted copy on ${kept_from} lacks`,
      next_step: discardDisks(evidence),
    };
  }
  const [holder, held] =
    [...peer_disks].find(([, one]) => one?.role === 'primary' || one?.role === 'replica') ?? [];
  if (held) {
    if (eraOf(held.generation) >= eraOf(durable.generation))
      return adviseOnOlderPrimary(evidence) ?? adviseOnAddress(evidence);
    return {
      reason: `split brain: ${holder} has booted the guest without the force-booted disks of ${me}`,
      next_step: 'choose one copy: see "Split brain" in docs/troubleshooting.md',
    };
  }
  if (evidence.may_boot || evidence.is_inconsistent) return undefined;
  const { awaited_vm } = evidence;
  if (awaited_vm !== undefined)
    return {
      reason: `${resource} boots after ${awaited_vm}, which is not up`,
      next_step: `kemari status ${awaited_vm}; or, to boot without it: pcs resource update ${resource} boot_after=`,
    };
  if (rivalsOf(evidence).length > 0) return adviseChoice(evidence);
  return wait?.advice ?? adviseOnState(evidence) ?? waitForStores(evidence, resource)?.advice;
}

function discardDisks({ resource, clone, me }: AdviceEvidence): string {
  return `save what you need from them; then, to discard them, run on ${me}: pcs resource ban ${clone} ${me} && crm_resource --wait && kemari invalidate ${resource} && pcs resource clear ${clone} ${me}`;
}

/** A node that has booted alone from a snapshot may use a generation that the local engine refuses for good. */
function adviseOnOlderPrimary(evidence: AdviceEvidence): Advice | undefined {
  const { resource, me, durable, peer_disks, has_copies } = evidence;
  const [primary] =
    [...peer_disks].find(
      ([, one]) =>
        one?.role === 'primary' && one.sync === 'solo' && one.generation <= durable.outdated_through,
    ) ?? [];
  if (primary === undefined) return undefined;
  const cause = `${primary} has booted the guest from an earlier state, as after a return to a snapshot`;
  return has_copies
    ? { reason: `${me} keeps its disks, because ${cause}`, next_step: discardDisks(evidence) }
    : {
        reason: `${me} takes no replica, because ${cause}`,
        next_step: `reboot the guest: pcs resource disable ${resource} --wait && pcs resource enable ${resource}`,
      };
}

/** The primary cannot tell why it does not reach this node. */
function adviseOnAddress({ me, missing_address }: AdviceEvidence): Advice | undefined {
  if (missing_address === undefined) return undefined;
  return {
    reason: `${me} lacks its sync address ${missing_address}`,
    next_step: `bring up the sync interface on ${me}, or correct the address; the primary retries automatically`,
  };
}

function chooseCopy(resource: string): string {
  return `save what you need from the other copies; then, on the node whose data you want to keep, run: kemari force-boot ${resource}`;
}

function adviseChoice({ resource, me, peer_disks, candidates }: AdviceEvidence): Advice | undefined {
  const own = candidates.get(me) ?? [];
  const all = [...candidates.values()];
  const [best] =
    [...candidates].find(
      ([node, one]) => node !== me && all.every((other) => other === one || covers(one, other)),
    ) ?? [];
  if (best !== undefined) {
    // With an instance, that node boots the guest by itself.
    if (peer_disks.get(best)?.role !== 'stopped') return undefined;
    return {
      reason: `only ${best} has the guest's data, and ${resource} is stopped there`,
      next_step: `let ${resource} start there; if other nodes hold all instances, run on ${best}: kemari force-boot ${resource}`,
    };
  }
  const isComparing = all.some(
    (other) => other !== own && needsDigests(own, other) && (lacksDigests(own) || lacksDigests(other)),
  );
  const choose = chooseCopy(resource);
  const listed = describeCandidates(candidates);
  return isComparing
    ? {
        reason: `several nodes have data, and Kemari is comparing it: ${listed}`,
        next_step: `wait, because identical copies boot by themselves; or, ${choose}`,
      }
    : { reason: `the nodes have different data at the first start: ${listed}`, next_step: choose };
}

function adviseOnState({ resource, me, durable, peer_disks }: AdviceEvidence): Advice | undefined {
  const peers = [...peer_disks];
  const lost = peers.find(([peer]) => mayHaveLostState(peer, me, durable, peer_disks))?.[0];
  if (lost !== undefined)
    return {
      reason: `${lost} has disk data but no state.json, so its data may be newer than that on ${me}`,
      next_step: chooseCopy(resource),
    };
  // A newer node gives its own advice.
  if (peers.some(([, one]) => one && isNewer(one, durable, me))) return undefined;
  const absent = peers.flatMap(([peer, one]) => (one ? [] : [peer])).join(' and ');
  if (absent === '') return undefined;
  return {
    reason: `${absent} has not reported its state, and may have ${isNew(durable) ? "the guest's" : 'newer'} data`,
    next_step: `start ${absent}, or read its log if it is online; if it lacks Kemari, install that and refresh the resource; if it is lost or stays without Kemari, run on ${me}: kemari force-boot ${resource}`,
  };
}

export function describeCandidates(candidates: ReadonlyMap<string, Candidate>): string {
  return [...candidates]
    .sort(([one], [other]) => (one < other ? -1 : 1))
    .map(([node, disks]) => `${node} has ${disks.map(describeDisk).join(' and ')}`)
    .join('; ');
}

function describeDisk({ path, bytes, modified_ms, is_blank }: CandidateDisk): string {
  const modified = modified_ms === null ? [] : [`modified ${formatTimestamp(modified_ms)}`];
  return `${path} (${[`${Math.ceil(bytes / 2 ** 20)} MiB`, ...(is_blank ? ['blank'] : modified)].join(', ')})`;
}
