// Compares the nodes' UEFI variables and TPM states before a cold boot, which overwrites the copies on the other nodes. Pure.
import {
  STORE_CONTENTS,
  STORE_NAMES,
  type StoreName,
  type StoreSummaries,
  type StoreSummary,
} from '../../common/store-summary.js';
import type { NodeState, NodeStates } from '../../state/attribute.js';
import type { DurableState } from '../../state/durable-state.js';
import { isNew } from '../../state/durable-transition.js';
import type { Launch } from '../../state/launch.js';
import { isNewer } from './compare-states.js';
import type { CopiesWait } from './decide-copies.js';

/** The summaries describe this node's copies; see `currentStores`. */
export interface StoreEvidence extends StoreSummaries {
  readonly me: string;
  readonly durable: DurableState;
  /** The state of every peer that may have run the guest. A value is undefined if the peer has published none. */
  readonly peer_disks: NodeStates;
}

const NOUNS: Record<StoreName, string> = { nvram: 'UEFI variables', tpm: 'TPM state' };

const REFUSALS: Record<StoreName, Record<'newer' | 'unknown', (peer: string, resource: string) => string>> = {
  nvram: {
    newer: (peer, resource) =>
      `${peer} has newer UEFI variables: boot ${resource} there, or disable it, copy the NVRAM file here and enable it`,
    unknown: (peer, resource) =>
      `the UEFI variables on ${peer} are unknown: start ${resource} there, or install its XML and refresh the resource`,
  },
  tpm: {
    newer: (peer, resource) =>
      `${peer} has a newer TPM state: boot ${resource} there, or disable it, copy the TPM state file here and enable it`,
    unknown: (peer, resource) =>
      `the TPM state on ${peer} is unknown: start ${resource} there, with the same XML`,
  },
};

/** The summaries taken at start, until this node runs the guest or receives a replica. From then on generations decide alone. */
export function currentStores(launch: Pick<Launch, StoreName>, durable: DurableState): StoreSummaries {
  const current = STORE_NAMES.filter((name) => launch[name]?.generation === durable.generation);
  return Object.fromEntries(current.map((name) => [name, launch[name]?.summary]));
}

/** Whether the guest has written to the copy under Kemari, or may have. */
function isUsed({ contents }: StoreSummary): boolean {
  return contents !== 'template' && contents !== 'imported';
}

/** Used copies are compared only before the first boot. Other copies always are, because they may replace a lost file. */
function isCompared(summary: StoreSummary, state: Pick<NodeState, 'sync'>): boolean {
  return !isUsed(summary) || hasNoHistory(state);
}

function hasNoHistory({ sync }: Pick<NodeState, 'sync'>): boolean {
  return sync === 'blank' || isNew({ sync });
}

/**
 * How a peer's copy compares with this node's.
 * - `covered`: a boot here loses nothing of value.
 * - `better`: the peer's copy is preferred, or may be.
 * - `rival`: the copies differ, and nothing shows which one the guest has used last.
 */
type Rank = 'covered' | 'better' | 'rival';

function rankOf(peer: NodeState | undefined, name: StoreName, evidence: StoreEvidence): Rank {
  const { [name]: own, durable } = evidence;
  if (!own || !isCompared(own, durable)) return 'covered';
  if (!peer) return 'better';
  const theirs = peer[name];
  if (!theirs) return own.contents === 'template' || peer.generation > 0 ? 'better' : 'covered';
  if (theirs.digest === own.digest) return 'covered';
  const lead = STORE_CONTENTS.indexOf(theirs.contents) - STORE_CONTENTS.indexOf(own.contents);
  if (lead !== 0) return lead > 0 ? 'better' : 'covered';
  // The guest has run on the node that alone has data on its replicated disks.
  if (durable.sync === 'unknown' && peer.sync !== 'unknown') return 'covered';
  const hasPeerOnlyData = peer.sync === 'unknown' && durable.sync !== 'unknown';
  return hasPeerOnlyData || !isCompared(theirs, peer) ? 'better' : 'rival';
}

function findPeer(evidence: StoreEvidence, name: StoreName, rank: Rank): string | undefined {
  return [...evidence.peer_disks].find(([, peer]) => rankOf(peer, name, evidence) === rank)?.[0];
}

/** Returns why the UEFI variables or the TPM state prevent a cold boot on this node, if they do. */
export function waitForStores(evidence: StoreEvidence, resource: string): CopiesWait | undefined {
  return waitForChoice(evidence, resource) ?? waitForBetterCopy(evidence, resource);
}

function waitForChoice(evidence: StoreEvidence, resource: string): CopiesWait | undefined {
  // A better copy on a third node makes the choice unnecessary.
  const open = STORE_NAMES.filter((name) => findPeer(evidence, name, 'better') === undefined);
  for (const [peer, state] of evidence.peer_disks) {
    const names = open.filter((name) => rankOf(state, name, evidence) === 'rival');
    if (!state || names.length === 0) continue;
    const nodes = [evidence.me, peer].sort().join(' and ');
    const problem = `have different copies of the ${names.map((name) => NOUNS[name]).join(' and the ')}`;
    return {
      refusal: `the nodes ${problem}: choose one as kemari status ${resource} shows`,
      advice: {
        reason: `${nodes} ${problem}, and Kemari cannot tell which one the guest has used last`,
        next_step: describeChoice(evidence, peer, state, resource),
      },
    };
  }
  return undefined;
}

/** After the first boot, only libvirt's TPM states can be rivals. The guest must then still boot from the newest disks. */
function describeChoice(
  { me, durable }: StoreEvidence,
  peer: string,
  state: NodeState,
  resource: string,
): string {
  if (isNew(durable) && hasNoHistory(state))
    return `find the node that ran the guest last, then run there: kemari force-boot ${resource}`;
  const isPeerNewest =
    isNewer(state, durable, me) ||
    (state.generation === durable.generation && state.owner === peer && durable.owner === peer);
  const newest = isPeerNewest ? peer : me;
  const other = isPeerNewest ? me : peer;
  return `to keep the state on ${other}, disable ${resource}, copy libvirt's TPM state directory from ${other} to ${newest}, and enable it; if the state on ${newest} is the right one, run on ${newest}: kemari force-boot ${resource}`;
}

function waitForBetterCopy(evidence: StoreEvidence, resource: string): CopiesWait | undefined {
  for (const name of STORE_NAMES) {
    const peer = findPeer(evidence, name, 'better');
    if (peer === undefined) continue;
    const state = evidence.peer_disks.get(peer);
    const isKnown = state !== undefined && (state[name] !== undefined || state.role !== 'stopped');
    return { refusal: REFUSALS[name][isKnown ? 'newer' : 'unknown'](peer, resource), advice: undefined };
  }
  return undefined;
}

/** What a forced boot on this node overwrites although an ordinary boot would not, one sentence each. */
export function describeStoreLosses(evidence: StoreEvidence): string[] {
  return [...evidence.peer_disks].flatMap(([peer, state]) =>
    STORE_NAMES.filter((name) => state?.[name] && rankOf(state, name, evidence) !== 'covered').map(
      (name) => `${peer} has another copy of the ${NOUNS[name]}. The initial sync overwrites that copy.`,
    ),
  );
}
