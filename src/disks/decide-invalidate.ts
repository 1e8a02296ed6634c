import type { DiskCheck } from '../actions/offline/check-disks.js';
import type { NodeState, NodeStates } from '../state/attribute.js';

export interface InvalidateEvidence {
  readonly resource: string;
  readonly clone: string;
  readonly me: string;
  /** `primary`: the guest runs here. `active`: another instance runs here. */
  readonly local: 'primary' | 'active' | 'stopped';
  /** The local replicated disks have no data. */
  readonly is_blank: boolean;
  readonly peers: NodeStates;
  /** The nodes with an unfinished resync or restore. */
  readonly inconsistent: ReadonlySet<string>;
  /** The answers of the stopped nodes that were asked to check their disks. Undefined means no answer. */
  readonly checks?: ReadonlyMap<string, DiskCheck | undefined>;
  readonly force: boolean;
}

export type InvalidateDecision =
  /** `source` has the copy that remains. It is undefined if no node is known to have data. */
  | { readonly kind: 'allow'; readonly source: string | undefined }
  | { readonly kind: 'refuse'; readonly reason: string };

/**
 * A node that never had the guest may have data from before `disk_mode=replicated`. Only a running instance reports blank
 * disks. An invalidated node names the source of its resync as the owner.
 */
function hasData({ sync, role, owner }: NodeState): boolean {
  return sync === 'none' ? role !== 'stopped' && owner === null : sync !== 'blank';
}

/**
 * Decides whether this node may discard its disk replicas. Only a running guest proves that another copy is current.
 * Any other copy may be older, or its disk may have been replaced. Pure.
 */
export function decideInvalidate(evidence: InvalidateEvidence): InvalidateDecision {
  const { resource, clone, me, local, peers } = evidence;
  const refuse = (reason: string): InvalidateDecision => ({ kind: 'refuse', reason });
  if (local === 'primary')
    return refuse(`${me} runs the guest of ${resource} from this copy: invalidate the other node's copy`);
  if (local === 'active')
    return refuse(`${resource} is not stopped on ${me}: run pcs resource ban ${clone} ${me} --wait`);
  const known = [...peers].flatMap(([name, state]) => (state ? [{ name, ...state }] : []));
  const primary = known.find(({ role }) => role === 'primary');
  if (primary) return { kind: 'allow', source: primary.name };
  const copies = known.filter(hasData).sort((one, other) => other.generation - one.generation);
  const flawOf = (name: string): string | undefined => {
    if (evidence.inconsistent.has(name)) return `the copy on ${name} is inconsistent`;
    if (evidence.checks?.get(name) === 'missing') return `a disk on ${name} is blank or missing`;
    return undefined;
  };
  const newest = copies.find(({ name }) => flawOf(name) === undefined);
  if (newest && evidence.checks?.has(newest.name) === true && evidence.checks.get(newest.name) === undefined)
    return refuse(
      `${newest.name} has not checked its disks: ban ${clone} from ${me}, let it start on ${newest.name}, and try again`,
    );
  if (!newest && !evidence.is_blank) {
    const absent = [...peers].find(([, state]) => !state)?.[0];
    const unusable = (copies[0] && flawOf(copies[0].name)) ?? 'no other node reports data';
    const why = absent === undefined ? unusable : `start ${absent} first`;
    return refuse(`${me} may have the only copy of ${resource}: ${why}`);
  }
  if (evidence.force) return { kind: 'allow', source: newest?.name };
  return refuse(
    newest
      ? `the guest does not run on ${newest.name}, so its copy may be older: start the guest and move it there, or add --force to continue from it`
      : `no node is known to have data of ${resource}: check that the storage of each node is mounted, or add --force to start from blank disks`,
  );
}
