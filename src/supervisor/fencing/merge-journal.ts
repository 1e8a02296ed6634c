import { limits } from '../../common/limits.js';
import { mayMergeJournal } from '../../fencing/journal-rules.js';
import { queryCluster } from '../cluster/snapshot.js';
import { collectEvidence } from './collect-evidence.js';
import type { InstanceParts } from './instance-parts.js';

/** Starts the merge of the guest's failover journal once the old primary can no longer write. */
export async function mergeJournal(parts: InstanceParts): Promise<void> {
  // A guest that shuts down for a stop also needs the merge.
  const { session } = parts.state.local;
  if (!session || (await session.status()).journal?.state !== 'waiting') return;
  const snapshot = await queryCluster(parts, 'others', { max_ms: limits.cluster_tool_max_ms });
  if (mayMergeJournal(collectEvidence(parts, await session.status(), snapshot)))
    await session.mergeJournal(parts.paths.journal);
}
