// Decides which primaries may overwrite this node's disks after a forced boot. Pure.
import { ALL_GENERATIONS, eraAround, eraOf, type GenerationRange } from '../../common/era.js';
import type { NodeStates } from '../../state/attribute.js';
import type { DurableState } from '../../state/durable-state.js';
import type { ForcedBoot } from '../../state/forced-boot.js';
import type { Launch } from '../../state/launch.js';

export interface RejoinEvidence {
  readonly durable: Pick<DurableState, 'generation' | 'owner' | 'sync'>;
  readonly launch: Pick<Launch, 'copies'>;
  readonly peer_disks: NodeStates;
  /** The records that the peers have published. */
  readonly records: readonly ForcedBoot[];
  /** The operator has rejected this node's data at the first start. */
  readonly is_discarded: boolean;
}

export interface Rejoin {
  readonly accepted: GenerationRange;
  /** The peer with the chosen data, if this node keeps its disks because they may have writes that the peer lacks. */
  readonly kept_from?: string;
}

/** Finds the peer with the newest generation, if that belongs to a later era than `generation`. */
export function peerInLaterEra(
  generation: number,
  peers: NodeStates,
): { readonly node: string; readonly generation: number } | undefined {
  const [newest] = [...peers]
    .map(([node, state]) => ({ node, generation: state?.generation ?? 0 }))
    .sort((one, other) => other.generation - one.generation);
  return newest && eraOf(newest.generation) > eraOf(generation) ? newest : undefined;
}

export function includesGeneration({ includes }: Pick<ForcedBoot, 'includes'>, generation: number): boolean {
  return includes.some((last) => eraOf(last) === eraOf(generation) && generation <= last);
}

/**
 * Whether this node's replicated disks may hold a history of the guest. Otherwise they are blank or invalidated, or the
 * engine protects them as unrelated data.
 */
export function hasReplicas(
  { copies }: RejoinEvidence['launch'],
  durable: RejoinEvidence['durable'],
): boolean {
  // An outdate request makes even a blank or invalidated node `outdated`.
  const isEmpty = durable.generation === 0 && (copies === 'blank' || durable.owner !== null);
  return copies !== 'none' && durable.sync !== 'none' && !isEmpty;
}

/** The generations that the engine accepts while nothing is known about the peers. */
export function ownGenerations(
  launch: RejoinEvidence['launch'],
  durable: RejoinEvidence['durable'],
): GenerationRange {
  return hasReplicas(launch, durable) ? eraAround(durable.generation) : ALL_GENERATIONS;
}

export function decideRejoin(evidence: RejoinEvidence): Rejoin {
  const { durable, launch, peer_disks, records, is_discarded } = evidence;
  const own = ownGenerations(launch, durable);
  const later = peerInLaterEra(durable.generation, peer_disks);
  if (!later || !hasReplicas(launch, durable)) return { accepted: own };
  const record = records.find(({ generation }) => eraOf(generation) === eraOf(later.generation));
  const isIncluded = durable.sync !== 'unknown' && record && includesGeneration(record, durable.generation);
  return isIncluded || is_discarded
    ? { accepted: eraAround(later.generation) }
    : { accepted: own, kept_from: later.node };
}
