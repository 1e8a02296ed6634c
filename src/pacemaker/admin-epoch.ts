import { cib, tool } from './tools.js';

/**
 * Raises the CIB's `admin_epoch` to at least `minimum`. When nodes join, Pacemaker keeps the configuration with the
 * highest `admin_epoch` (Pacemaker Explained, "CIB Properties").
 * @throws AgentError if the cluster does not answer
 */
export async function raiseAdminEpoch(minimum: number): Promise<void> {
  const current = Number((await cib()).attributes.get('admin_epoch') ?? 0);
  await tool('cibadmin', [
    '--modify',
    '--xml-text',
    `<cib admin_epoch="${Math.max(current + 1, minimum)}"/>`,
  ]);
}
