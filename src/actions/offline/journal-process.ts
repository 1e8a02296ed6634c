// Starts `kemari merge-journal`, which owns the failover journal of a stopped resource.
import { limits } from '../../common/limits.js';
import { attributeName } from '../../common/node-attributes.js';
import type { Environment, ResourcePaths } from '../../common/paths.js';
import { deletePrivateAttribute, setPrivateAttribute } from '../../pacemaker/tools.js';
import type { DurableState } from '../../state/durable-state.js';
import { unjudgedReport } from '../../state/journal-attributes.js';
import { spawnBackground } from '../background-process.js';
import { findBackground } from '../background-record.js';

/** Starts the process if the node has a journal. Otherwise withdraws the journal attribute. */
export async function ensureJournalProcess(
  paths: ResourcePaths,
  env: Environment,
  node: string,
  { journal }: DurableState,
): Promise<void> {
  if ((await findBackground(paths.journal_process)).length > 0) return;
  const name = attributeName('journal', paths.resource);
  if (journal === undefined) return deletePrivateAttribute(name, node);
  // A start often follows at once, and its supervisor then merges the journal.
  await spawnBackground('merge-journal', paths.journal_process, env, limits.journal_recovery_poll_ms);
  await setPrivateAttribute(name, node, JSON.stringify(unjudgedReport(node, paths.resource)));
}
