import { messageOf } from '../common/error.js';
import type { Environment } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import type { Element } from '../common/xml.js';
import { isRunByPacemaker, resourceName } from '../pacemaker/environment.js';
import { completeSettings } from '../pacemaker/production-settings.js';

/** Adds the production settings before the first promotion. Never throws: the supervisor repeats the attempt. */
export async function completeSettingsAtStart(cib: Element | undefined, env: Environment): Promise<void> {
  if (!cib || !isRunByPacemaker(env)) return;
  await completeSettings(cib, resourceName(env)).catch((error: unknown) => {
    writeAll(1, `the production settings were not added: ${messageOf(error)}\n`);
  });
}
