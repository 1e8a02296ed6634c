import { chooseParameters } from '../actions/start-settings.js';
import type { Environment, ResourcePaths } from '../common/paths.js';
import type { Element } from '../common/xml.js';
import { pickTexts, textsOf, type ParameterTexts } from '../pacemaker/parameter-texts.js';
import { readSettingsRecord } from '../state/settings-record.js';

/**
 * The parameter values that the local instance uses, or that its next start would use. A rejected or pending value in the
 * CIB must not block a disk command, or direct it to other disks than those of the running guest.
 */
export async function parametersInEffect(
  paths: ResourcePaths,
  configured: Environment,
  cib: Element | undefined,
): Promise<ParameterTexts> {
  const record = await readSettingsRecord(paths.run_dir);
  if (!record) return (await chooseParameters(paths, configured, cib)).texts;
  const unused = [...Object.keys(record.rejected), ...record.pending];
  return { ...textsOf(configured), ...pickTexts(record.values, unused) };
}
