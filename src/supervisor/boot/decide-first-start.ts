// Compares the nodes' disks while no generation can order them. Pure.
import { fingerprintOf, type Candidate, type CandidateDisk } from '../../config/candidate.js';
import type { NodeStates } from '../../state/attribute.js';
import type { DurableState } from '../../state/durable-state.js';
import type { ForcedBoot } from '../../state/forced-boot.js';

export interface FirstStartEvidence {
  readonly me: string;
  readonly durable: Pick<DurableState, 'generation'>;
  readonly peer_disks: NodeStates;
  /** The candidates of all nodes, including this one. */
  readonly candidates: ReadonlyMap<string, Candidate>;
}

/** Whether no known node has a record of the guest. */
export function isFirstStart({
  durable,
  peer_disks,
}: Pick<FirstStartEvidence, 'durable' | 'peer_disks'>): boolean {
  return durable.generation === 0 && [...peer_disks.values()].every((one) => (one?.generation ?? 0) === 0);
}

function isSameStorage(one: CandidateDisk, other: CandidateDisk): boolean {
  return !one.is_replicated && one.identity !== null && one.identity === other.identity;
}

/** Whether a boot from `own` loses nothing of `other`. */
export function covers(own: Candidate, other: Candidate): boolean {
  return other.every(
    (disk, index) =>
      disk.is_blank ||
      own.some((one) => isSameStorage(one, disk)) ||
      (disk.digest !== undefined && disk.digest === own[index]?.digest),
  );
}

/** Whether only digests can tell if one of the candidates covers the other. */
export function needsDigests(one: Candidate, other: Candidate): boolean {
  if (covers(one, other) || covers(other, one)) return false;
  const assumingEqualData = (disks: Candidate) =>
    disks.map((disk) => (disk.is_blank ? disk : { ...disk, digest: String(disk.bytes) }));
  const [first, second] = [assumingEqualData(one), assumingEqualData(other)];
  return covers(first, second) || covers(second, first);
}

export function lacksDigests(disks: Candidate): boolean {
  return disks.some(({ is_blank, digest }) => !is_blank && digest === undefined);
}

/** The peers whose data a first boot on this node would lose. */
export function rivalsOf(evidence: FirstStartEvidence): string[] {
  const { me, peer_disks, candidates } = evidence;
  if (!isFirstStart(evidence)) return [];
  return [...peer_disks].flatMap(([peer, state]) => {
    const other = candidates.get(peer);
    // A running node whose candidate is unknown may have data. A stopped node also reports `unknown` if it has no domain XML or no disks.
    const isRival = other
      ? !covers(candidates.get(me) ?? [], other)
      : state?.sync === 'unknown' && state.role !== 'stopped';
    return isRival ? [peer] : [];
  });
}

/** Whether the operator has chosen another node's data instead of this candidate. */
export function isDiscarded(me: string, own: Candidate, records: readonly ForcedBoot[]): boolean {
  return records.some(({ discards }) => discards[me] === fingerprintOf(own));
}

/** Whether the guest has booted, or is about to boot, from disks that have all data of this node. */
export function isRedundant(evidence: FirstStartEvidence): boolean {
  const { me, peer_disks, candidates } = evidence;
  const own = candidates.get(me);
  const isUndecided = isFirstStart(evidence) && ![...peer_disks.values()].includes(undefined);
  return [...peer_disks].some(([peer, state]) => {
    const other = candidates.get(peer);
    return (isUndecided || (state?.generation ?? 0) > 0) && own && other && covers(other, own);
  });
}
