import { bounded } from '../../common/bounded.js';
import { limits } from '../../common/limits.js';
import type { Environment, ResourcePaths } from '../../common/paths.js';
import { publishStoredEvents } from '../../history/record.js';
import { nodeOf } from '../node.js';

/** Shows the other nodes the history of a stopped resource. Never throws, and a start does not wait long for it. */
export async function publishHistory(paths: ResourcePaths, env: Environment): Promise<void> {
  const published = nodeOf(env).then((node) => publishStoredEvents(paths, node));
  // Ignoring a failure is safe: the next probe or the supervisor publishes the history.
  await bounded('publishing the history', published, limits.cluster_tool_ms).catch(() => undefined);
}
