// Pacemaker stores a degraded monitor result as the resource's last failure, and crm_mon lists it until a cleanup.
// `crm_resource --cleanup` would also reset the fail count and erase the operation history, which is fencing evidence.
// Only the one record is therefore deleted. The scheduler treats it as a success, so its removal causes no action.
//
// Pacemaker versions: all keep the entry, but only those before 2.1.7 allow its deletion.
import { descendants } from '../../common/xml.js';
import { parseCib } from '../cib.js';
import { keepsHistoryEdits } from '../dc-version.js';
import { exitCode } from '../exit-codes.js';
import { IDLE, controllerState } from '../report-failure.js';
import { tool } from '../tools.js';

/**
 * Deletes the degraded entries of a resource on all nodes, unless the cluster is busy or would restore them.
 * @param reasons the beginnings of the exit reasons to delete; they must not contain an apostrophe
 * @throws AgentError if the deletion fails
 */
export async function deleteRecoveredEntries(resource: string, reasons: readonly string[]): Promise<void> {
  const code = String(exitCode.degraded_promoted);
  const hasReason = reasons.map((reason) => `starts-with(@exit-reason,'${reason}')`).join(' or ');
  const xpath = `//lrm_rsc_op[@id='${resource}_last_failure_0' and @rc-code='${code}' and (${hasReason})]`;
  // The query fails if nothing matches.
  const found = await tool('cibadmin', ['--query', '--xpath', xpath]).catch(() => undefined);
  if (found === undefined) return;
  const root = parseCib(found);
  const hasEntry = [root, ...descendants(root, 'lrm_rsc_op')].some(
    ({ attributes }) => attributes.get('rc-code') === code,
  );
  if (!hasEntry) return;
  if (!keepsHistoryEdits(parseCib(await tool('cibadmin', ['--query', '--scope', 'crm_config'])))) return;
  // Any change to the history aborts a running transition.
  if ((await controllerState()) === IDLE)
    await tool('cibadmin', ['--delete-all', '--force', '--xpath', xpath]);
}
