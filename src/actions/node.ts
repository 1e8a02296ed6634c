import { nodeName } from '../pacemaker/tools.js';
import type { Environment } from '../common/paths.js';

/** The cluster's name for this node. @throws AgentError if the cluster does not answer */
export async function nodeOf(env: Environment): Promise<string> {
  const given = env['OCF_RESKEY_CRM_meta_on_node'];
  return given !== undefined && given !== '' ? given : await nodeName();
}
