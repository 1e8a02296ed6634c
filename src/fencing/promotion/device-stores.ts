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

/** The summaries describe this node's copies; see `currentStores`. */
export interface StoreEvidence extends StoreSummaries {
  readonly durable: DurableState;
  /** The state of every peer that may have run the guest. A value is undefined if the peer has published none. */
  readonly peer_disks: NodeStates;
}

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

/**
 * Finds a node that has, or may have, a better copy of a store than this one. A cold boot here would overwrite it. Pure.
 * Used copies are compared only before the first boot. Other copies always yield, because they may replace a lost file.
 */
function peerWithBetterCopy(evidence: StoreEvidence, name: StoreName): string | undefined {
  const { [name]: own, durable, peer_disks } = evidence;
  if (!own || (isUsed(own) && !isNew(durable))) return undefined;
  return [...peer_disks].find(([, peer]) => mayBeBetter(peer, name, own, durable))?.[0];
}

function mayBeBetter(
  peer: NodeState | undefined,
  name: StoreName,
  own: StoreSummary,
  durable: DurableState,
): boolean {
  if (!peer) return true;
  const theirs = peer[name];
  if (!theirs) return own.contents === 'template' || peer.generation > 0;
  if (theirs.digest === own.digest) return false;
  const lead = STORE_CONTENTS.indexOf(theirs.contents) - STORE_CONTENTS.indexOf(own.contents);
  if (lead !== 0) return lead > 0;
  // A node with blank replicated disks cannot boot, so its timestamp must not block the node with the data.
  const hasOnlyData = durable.sync === 'unknown' && peer.sync !== 'unknown';
  return !hasOnlyData && theirs.modified_s > own.modified_s;
}

/** Returns why the UEFI variables or the TPM state prevent a cold boot on this node, if they do. Pure. */
export function storeRefusal(evidence: StoreEvidence, resource: string): string | undefined {
  for (const name of STORE_NAMES) {
    const peer = peerWithBetterCopy(evidence, name);
    if (peer === undefined) continue;
    const state = evidence.peer_disks.get(peer);
    const isKnown = state !== undefined && (state[name] !== undefined || state.role !== 'stopped');
    return REFUSALS[name][isKnown ? 'newer' : 'unknown'](peer, resource);
  }
  return undefined;
}
