import { STORE_CONTENTS, type StoreSummaries, type StoreSummary } from '../common/store-summary.js';
import type { DurableState, ReplicationState } from './durable-state.js';

/**
 * The node state attribute: `GENERATION:OWNER|-:SYNC:ROLE[:NVRAM][:tpm,TPM]`. The last parts describe the replicated device
 * stores, each as `CONTENTS,TIME,DIGEST`.
 */
export interface NodeState extends StoreSummaries {
  readonly generation: number;
  readonly owner: string | null;
  /** `blank`: no guest has run, and the node's replicated disks are empty. */
  readonly sync: ReplicationState | 'blank';
  /**
   * - `primary`: the node runs the guest.
   * - `replica`: the node has a complete copy in memory.
   * - `stopped`: no supervisor runs there, so the node cannot learn of a newer generation.
   */
  readonly role: 'primary' | 'replica' | 'secondary' | 'stopped';
}

export function formatNodeState(
  { generation, owner, sync }: DurableState,
  role: NodeState['role'],
  blank_disks = false,
  { nvram, tpm }: StoreSummaries = {},
): string {
  const suffix = formatSummary(':', nvram) + formatSummary(':tpm,', tpm);
  return `${generation}:${owner ?? '-'}:${blank_disks && sync === 'none' ? 'blank' : sync}:${role}${suffix}`;
}

/**
 * Release 0.8.0 publishes the file's modification time, and yields to a copy of the same kind with a later one. The largest
 * value therefore makes such a node wait for the operator's choice too.
 */
const LATEST_TIME = '9'.repeat(15);

function formatSummary(prefix: string, summary: StoreSummary | undefined): string {
  return summary ? `${prefix}${summary.contents},${LATEST_TIME},${summary.digest}` : '';
}

/** The published state of each peer, or undefined if it is unknown. */
export type NodeStates = ReadonlyMap<string, NodeState | undefined>;

const SUMMARY = `((?:${STORE_CONTENTS.join('|')}),\\d{1,15},[0-9a-f]{1,16})`;
const NODE_STATE = new RegExp(
  '^(\\d{1,15}):([^:]+):(none|blank|unknown|protected|solo|outdated|clean):(primary|replica|secondary|stopped)' +
    `(?::${SUMMARY})?(?::tpm,${SUMMARY})?$`,
);

function parseSummary(text: string): StoreSummary {
  const [contents, , digest = ''] = text.split(',');
  return { contents: contents as StoreSummary['contents'], digest };
}

/** @returns undefined if the attribute is missing or malformed */
export function parseNodeState(text: string | undefined): NodeState | undefined {
  const match = NODE_STATE.exec(text ?? '');
  if (!match) return undefined;
  return {
    generation: Number(match[1]),
    owner: match[2] === '-' ? null : (match[2] ?? null),
    sync: match[3] as NodeState['sync'],
    role: match[4] as NodeState['role'],
    ...(match[5] !== undefined && { nvram: parseSummary(match[5]) }),
    ...(match[6] !== undefined && { tpm: parseSummary(match[6]) }),
  };
}
