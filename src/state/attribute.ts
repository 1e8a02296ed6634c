import type { NvramSummary } from '../config/nvram-file.js';
import type { DurableState, ReplicationState } from './durable-state.js';

/** The node state attribute: `GENERATION:OWNER|-:SYNC:ROLE[:NVRAM]`. */
export interface NodeState {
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
  /** Only for a VM with replicated UEFI variables: `CONTENTS,MTIME,DIGEST`. */
  readonly nvram?: NvramSummary;
}

export function nodeStateAttribute(resource: string): string {
  return `kemari-${resource}-disk`;
}

/** A private attribute that exists while a disk replica of the node is inconsistent. */
export function inconsistencyAttribute(resource: string): string {
  return `kemari-inconsistent-${resource}`;
}

/** The name that Pacemaker's scheduler reads; crm_attribute --promotion writes the same. */
export function scoreAttribute(resource: string): string {
  return `master-${resource}`;
}

export function formatNodeState(
  { generation, owner, sync }: DurableState,
  role: NodeState['role'],
  blank_disks = false,
  nvram?: NvramSummary,
): string {
  const suffix = nvram ? `:${nvram.contents},${nvram.modified_s},${nvram.digest}` : '';
  return `${generation}:${owner ?? '-'}:${blank_disks && sync === 'none' ? 'blank' : sync}:${role}${suffix}`;
}

/** The published state of each peer, or undefined if it is unknown. */
export type NodeStates = ReadonlyMap<string, NodeState | undefined>;

/** @returns undefined if the attribute is missing or malformed */
export function parseNodeState(text: string | undefined): NodeState | undefined {
  const match =
    /^(\d{1,15}):([^:]+):(none|blank|unknown|protected|solo|outdated|clean):(primary|replica|secondary|stopped)(?::(template|variables|boot-entries),(\d{1,15}),([0-9a-f]{1,16}))?$/.exec(
      text ?? '',
    );
  if (!match) return undefined;
  const [contents, modified, digest] = match.slice(5);
  return {
    generation: Number(match[1]),
    owner: match[2] === '-' ? null : (match[2] ?? null),
    sync: match[3] as NodeState['sync'],
    role: match[4] as NodeState['role'],
    ...(digest !== undefined && {
      nvram: { contents: contents as NvramSummary['contents'], modified_s: Number(modified), digest },
    }),
  };
}
