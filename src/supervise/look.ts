import { limits } from '../common/limits.js';
import type { Watch } from '../fencing/decide-watch.js';
import type { Evidence, OtherEvidence } from '../fencing/evidence.js';
import { askAttribute, outdatedAttribute, parseWord, type Word, type Words } from '../fencing/words.js';
import { clusterView, hasQuorum, queryAttributes } from '../pacemaker/tools.js';
import { diskAttribute, parseDiskWord } from './disk-word.js';
import type { Launch } from './launch.js';

/** The queried part of the cluster state. */
export type Look = Pick<Evidence, 'cluster' | 'quorate' | 'asks' | 'words' | 'others'>;

/**
 * Runs the cluster queries in parallel, each with its own timeout. A failed query yields no evidence. The scope
 * `others` covers everything except outdate requests and acknowledgements.
 */
export async function lookAt(
  { resource, node, peers }: Pick<Launch, 'resource' | 'node' | 'peers'>,
  watch: Watch | 'others',
  dc_ms: number = limits.cluster_tool_ms,
): Promise<Look> {
  const isAll = watch === 'everything' || watch === 'others';
  const isSpokenTo = watch === 'everything' || watch === 'asks';
  const [cluster, quorate, asks, words, others] = await Promise.all([
    isAll ? clusterView(resource, node, dc_ms, peers).catch(() => undefined) : undefined,
    watch !== 'asks' && hasQuorum(),
    isSpokenTo ? wordsOf(askAttribute(resource)) : new Map<string, never>(),
    isSpokenTo ? wordsOf(outdatedAttribute(resource)) : new Map<string, never>(),
    isAll ? othersOf(resource) : new Map<string, never>(),
  ]);
  return { cluster, quorate, asks, words, others };
}

async function wordsOf(attribute: string): Promise<Words> {
  const found = new Map<string, Word>();
  for (const [node, text] of await queryAttributes(attribute)) {
    const word = parseWord(text);
    if (word) found.set(node, word);
  }
  return found;
}

async function othersOf(resource: string): Promise<Evidence['others']> {
  const found = new Map<string, OtherEvidence>();
  for (const [node, text] of await queryAttributes(diskAttribute(resource))) {
    const disk = parseDiskWord(text);
    if (!disk) continue;
    const { role, generation, sync } = disk;
    const has_forgotten = sync === 'unknown';
    found.set(node, { runs: role === 'primary', has_copy: role === 'replica', generation, has_forgotten });
  }
  return found;
}
