import type { ResourcePaths } from '../../common/paths.js';
import { initialParameters } from '../../pacemaker/workarounds/parameter-record.js';
import { pickTexts, textsOf, valuesOf } from '../../pacemaker/parameter-texts.js';
import type { ParameterName, ParameterValues } from '../../pacemaker/parameters.js';
import { readSettingsRecord } from '../../state/settings-record.js';

/** The values that the running instance uses. They are those of its start until the settings have been applied once. */
export async function valuesInEffect<Name extends ParameterName>(
  { resource, run_dir }: ResourcePaths,
  ...names: readonly Name[]
): Promise<Pick<ParameterValues, Name>> {
  const texts = (await readSettingsRecord(run_dir))?.values ?? textsOf(initialParameters(run_dir) ?? {});
  return valuesOf(resource, pickTexts(texts, names));
}
