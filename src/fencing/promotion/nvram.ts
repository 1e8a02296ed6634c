import { NVRAM_CONTENTS } from '../../common/nvram-contents.js';
import type { NvramSummary } from '../../config/nvram-file.js';
import type { NodeState, NodeStates } from '../../state/attribute.js';
import type { DurableState } from '../../state/durable-state.js';
import { isNew } from '../../state/durable-transition.js';
import type { Launch } from '../../state/launch.js';

export interface NvramEvidence {
  /** This node's copy of the UEFI variables; see `currentNvram`. */
  readonly nvram?: NvramSummary | undefined;
  readonly durable: DurableState;
  /** The state of every peer that may have run the guest. A value is undefined if the peer has published none. */
  readonly peer_disks: NodeStates;
}

/** The summary taken at start, until this node runs the guest or receives a replica. From then on generations decide alone. */
export function currentNvram(
  { nvram }: Pick<Launch, 'nvram'>,
  durable: DurableState,
): NvramSummary | undefined {
  return nvram?.generation === durable.generation ? nvram.summary : undefined;
}

/**
 * Finds a node that has, or may have, better UEFI variables than this one. A cold boot here would overwrite them. Pure.
 * Used copies are compared only before the first boot. A template always yields, because its file may have been lost.
 */
function peerWithBetterNvram({ nvram, durable, peer_disks }: NvramEvidence): string | undefined {
  if (!nvram || (nvram.contents !== 'template' && !isNew(durable))) return undefined;
  return [...peer_disks].find(([, peer]) => mayBeBetter(peer, nvram, durable))?.[0];
}

function mayBeBetter(peer: NodeState | undefined, own: NvramSummary, durable: DurableState): boolean {
  if (!peer) return true;
  if (!peer.nvram) return own.contents === 'template' || peer.generation > 0;
  if (peer.nvram.digest === own.digest) return false;
  const lead = NVRAM_CONTENTS.indexOf(peer.nvram.contents) - NVRAM_CONTENTS.indexOf(own.contents);
  if (lead !== 0) return lead > 0;
  // A node with blank replicated disks cannot boot, so its timestamp must not block the node with the data.
  const hasOnlyData = durable.sync === 'unknown' && peer.sync !== 'unknown';
  return !hasOnlyData && peer.nvram.modified_s > own.modified_s;
}

/** Returns why the UEFI variables prevent a cold start on this node, if they do. Pure. */
export function nvramRefusal(evidence: NvramEvidence, resource: string): string | undefined {
  const peer = peerWithBetterNvram(evidence);
  if (peer === undefined) return undefined;
  const state = evidence.peer_disks.get(peer);
  return state && (state.nvram || state.role !== 'stopped')
    ? `${peer} has newer UEFI variables: boot ${resource} there, or disable it, copy the NVRAM file here and enable it`
    : `the UEFI variables on ${peer} are unknown: start ${resource} there, or install its XML and refresh the resource`;
}
