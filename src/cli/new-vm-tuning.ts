// Reads which of the cluster's tuned settings a new resource needs, for `kemari adopt` and `kemari import`.
import { messageOf } from '../common/error.js';
import type { Element } from '../common/xml.js';
import { diskWaitOf } from '../config/disk-wait.js';
import { readSettings } from '../doctor/settings.js';
import type { Vm } from '../domain/vm.js';
import { valuesOf, type ParameterTexts } from '../pacemaker/parameter-texts.js';
import { hasWitness, missingTuning, NO_TUNING, type MissingTuning } from '../tune/missing-tuning.js';

/** @param cib the CIB or its configuration section */
export async function tuningForNewVm(
  cib: Element,
  vm: Vm,
  id: string,
  parameters: ParameterTexts,
): Promise<MissingTuning> {
  const { vms } = readSettings(cib);
  const resourceDefault = vms.find(hasWitness)?.resource.resourceDefault;
  if (!resourceDefault) return NO_TUNING;
  // Doctor repeats the check once the disks are in place.
  const disks = await diskWaitOf(vm, valuesOf(id, parameters)).catch((error: unknown) => ({
    disk_wait: messageOf(error),
  }));
  const resource = { meta: resourceDefault, resourceDefault };
  return missingTuning({ ...disks, resource, environment: {}, is_hindered: false }, vms);
}
