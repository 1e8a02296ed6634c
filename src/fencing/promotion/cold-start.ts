import { arePeersAccountedFor, isNewer, mayHaveLostState, stoppedOwner } from './compare-states.js';
import type { NodeEvidence } from './evidence.js';
import { waitForStores } from './device-stores.js';

export type ColdEligibility =
  /** `is_preferred`: of several eligible nodes, this one should boot the guest. */
  | { readonly kind: 'cold'; readonly is_preferred: boolean }
  | { readonly kind: 'refuse'; readonly reason: string };

const refuse = (reason: string): ColdEligibility => ({ kind: 'refuse', reason });

/** Decides whether this node's disks may boot the guest. Pure. */
export function decideColdEligibility(evidence: NodeEvidence, resource: string): ColdEligibility {
  const { me, durable, peer_disks, boot, boot_elsewhere = false } = evidence;
  const barred = whyBarred(evidence, resource);
  if (barred !== undefined) return refuse(barred);
  const older = whyOlder(evidence, resource);
  if (boot?.is_forced) return older === undefined ? { kind: 'cold', is_preferred: true } : refuse(older);
  const loss = whyDataMayBeLost(evidence, resource);
  // A peer with newer state is the simpler remedy.
  if (loss !== undefined) return refuse(older ?? loss);
  const doubt = older ?? whyNotProvenNewest(evidence, resource);
  // With boot_elsewhere, `clearColdStart` verifies that the lost nodes are fenced.
  if (doubt !== undefined) return boot_elsewhere ? { kind: 'cold', is_preferred: false } : refuse(doubt);
  const isNewest = [...peer_disks.values()].every((one) => !one || one.generation < durable.generation);
  return { kind: 'cold', is_preferred: durable.owner === me || isNewest };
}

/** The obstacles that neither an earlier `kemari force-boot` nor boot_elsewhere overrides. */
function whyBarred(evidence: NodeEvidence, resource: string): string | undefined {
  const { me, engine, peer_disks } = evidence;
  if (engine.half_copies === true)
    return `a disk on ${me} is inconsistent: boot ${resource} on the other node, or see docs/troubleshooting.md`;
  // A copy in memory is newer than any disk.
  const [primary, holder] = (['primary', 'replica'] as const).map(
    (role) => [...peer_disks].find(([, one]) => one?.role === role)?.[0],
  );
  if (primary !== undefined)
    return `${primary} runs the guest of ${resource}: demote it before you promote ${me}`;
  if (holder !== undefined)
    return `a cold boot would discard the complete replica of ${resource} on ${holder}: promote ${holder}`;
  const wait = evidence.boot?.copies?.wait;
  if (wait?.binds_forced) return wait.refusal;
  const awaited = evidence.boot?.awaited_vm;
  if (awaited !== undefined)
    return `${resource} boots after ${awaited}, which is not up: see kemari status ${awaited}`;
  const restoring = restoringPeer(evidence);
  return restoring === undefined
    ? undefined
    : `a restore of ${resource} on ${restoring} is running or was interrupted: complete kemari restore there`;
}

/** Names a peer that has published a newer state. */
function whyOlder({ me, durable, peer_disks }: NodeEvidence, resource: string): string | undefined {
  for (const [peer, state] of peer_disks) {
    if (!state || !isNewer(state, durable, me)) continue;
    return durable.sync === 'unknown'
      ? needsChoice(me, resource)
      : `${peer} has newer state of ${resource}: promote ${peer} (generation ${state.generation}, here ${durable.generation})`;
  }
  return undefined;
}

/** Names data that a boot here could lose, and that generations do not cover. */
function whyDataMayBeLost(evidence: NodeEvidence, resource: string): string | undefined {
  const { me, durable, peer_disks, boot } = evidence;
  if (mayLackTheGuest(evidence)) {
    const others = [...peer_disks].filter(([, one]) => one?.sync !== 'blank').map(([peer]) => peer);
    const remedy =
      durable.sync === 'none' ? 'start it there first' : 'save both copies, then run kemari force-boot there';
    return `the local disks are blank, and ${others.join(' and ')} may have the guest's data: ${remedy}`;
  }
  if (boot?.copies?.wait) return boot.copies.wait.refusal;
  if (boot?.is_uncompared) return `the disks of ${resource} have not been compared yet: see the log on ${me}`;
  if (boot && boot.rivals.length > 0)
    return `${boot.rivals.join(' and ')} may have data that ${me} lacks: see kemari status ${resource}`;
  return waitForStores(evidence, resource)?.refusal;
}

/** A cold boot requires proof that no peer has run a newer guest or may boot one independently. */
function whyNotProvenNewest({ me, durable, peer_disks }: NodeEvidence, resource: string): string | undefined {
  const stopped = stoppedOwner(durable, peer_disks);
  if (stopped === undefined && arePeersAccountedFor(me, durable, peer_disks)) return undefined;
  const stateless = [...peer_disks.keys()].find((peer) => mayHaveLostState(peer, me, durable, peer_disks));
  if (stateless !== undefined) return needsChoice(stateless, resource);
  if (stopped !== undefined)
    return `${resource} is stopped on ${stopped}, which may boot it independently: start ${stopped}`;
  const absent = [...peer_disks].filter(([, one]) => !one).map(([peer]) => peer);
  const remedy = `start ${absent.join(' and ')}, or use kemari force-boot`;
  if (durable.sync === 'outdated' && durable.outdated_through >= durable.generation)
    return `the local replica is outdated since generation ${durable.outdated_through}: ${remedy}`;
  return `no replica, and an absent node may have newer state: ${remedy} (local state: generation ${durable.generation}, ${durable.sync})`;
}

function needsChoice(node: string, resource: string): string {
  return `the disks on ${node} may be newer: save them, then run kemari force-boot ${resource} on the node to keep`;
}

/** Finds a peer whose unfinished restore has left the shared disks inconsistent. A later restore supersedes it. */
function restoringPeer({ durable, peer_disks, boot }: NodeEvidence): string | undefined {
  const newest = Math.max(...[...peer_disks.values()].map((one) => one?.generation ?? 0));
  return [...peer_disks].find(
    ([peer, one]) =>
      boot?.inconsistent.has(peer) &&
      one?.sync === 'clean' &&
      one.generation === newest &&
      newest > durable.generation,
  )?.[0];
}

/**
 * Whether a boot from this node's blank disks could overwrite the guest's data on a peer.
 *
 * This also applies to a node that has run the guest but never had a replica. It may have booted its blank disk before
 * the operator set disk_mode=replicated.
 */
function mayLackTheGuest({ blank_disks = false, durable, peer_disks }: NodeEvidence): boolean {
  const peers = [...peer_disks.values()];
  const isBeforeFirstSync = durable.sync === 'none' || peers.every((one) => one?.generation === 0);
  return blank_disks && isBeforeFirstSync && peers.some((one) => one?.sync !== 'blank');
}
