import { queryAttributes } from '../pacemaker/tools.js';
import { diskAttribute, parseDiskWord } from './disk-word.js';

/**
 * Chooses the generation that the switchover target starts after a role reversal. The target must already publish its
 * replica. Any later change of its attribute then shows whether it has resumed the guest. Never throws.
 * @param known the latest generation known to this node
 * @returns undefined if the target does not report a replica
 */
export async function askHeir(
  resource: string,
  heir: string | null,
  known: number,
): Promise<number | undefined> {
  const words = await queryAttributes(diskAttribute(resource)).catch(() => new Map<string, string>());
  const word = parseDiskWord(words.get(heir ?? ''));
  return word?.role === 'replica' ? Math.max(word.generation, known) + 1 : undefined;
}
