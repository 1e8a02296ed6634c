// Adds the production settings from within an action.
//
// A demote restores the settings that a push has deleted. No node attribute can replace `interleave`, and the scheduler reacts
// to a push before any periodic check can. However, Pacemaker demotes a primary before it stops it. A failed promote restores
// `on-fail` in the same way.
import { bounded } from '../common/bounded.js';
import { monotonic } from '../common/clock.js';
import { messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { Environment } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import type { Element } from '../common/xml.js';
import { isRunByPacemaker, resourceName } from '../pacemaker/environment.js';
import { completeSettings } from '../pacemaker/production-settings.js';
import { cibConfiguration } from '../pacemaker/tools.js';

/** Adds the production settings before the first promotion. Never throws: the supervisor repeats the attempt. */
export async function completeSettingsAtStart(cib: Element | undefined, env: Environment): Promise<void> {
  if (!cib || !isRunByPacemaker(env)) return;
  await completeSettings(cib, resourceName(env)).catch(logFailure);
}

/**
 * Restores deleted production settings before Pacemaker receives an action's result. The update aborts the transition, so
 * the scheduler decides again with these settings before it stops the instance. Never throws.
 * @param deadline the monotonic end of the action's budget. A timed-out promote has only the margin after it.
 */
export async function restoreSettings(env: Environment, deadline: number): Promise<void> {
  if (!isRunByPacemaker(env)) return;
  const restore = async () => completeSettings(await cibConfiguration(), resourceName(env));
  await bounded('the CIB update', restore(), Math.max(deadline - monotonic(), limits.answer_ms)).catch(
    logFailure,
  );
}

function logFailure(error: unknown): void {
  writeAll(1, `the production settings were not added: ${messageOf(error)}\n`);
}
