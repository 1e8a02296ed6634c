import { elide } from '../common/error.js';
import { limits } from '../common/limits.js';
import { attributeName } from '../common/node-attributes.js';
import { isValidResourceName, type Environment } from '../common/paths.js';
import { resourceName } from './environment.js';
import { setPrivateAttribute } from './tools.js';

/** Publishes an exit reason that is too long for Pacemaker, so that every node can show all of it. Never throws. */
export async function publishReason(reason: string, env: Environment): Promise<void> {
  const node = env['OCF_RESKEY_CRM_meta_on_node'] ?? '';
  if (node === '') return;
  try {
    const resource = resourceName(env);
    if (!isValidResourceName(resource)) return;
    const name = attributeName('exit_reason', resource);
    await setPrivateAttribute(name, node, elide(reason, limits.message_characters), limits.publish_reason_ms);
  } catch {
    // Status then refers to Pacemaker's log.
  }
}
