import { messageOf } from '../common/error.js';
import { writeAll } from '../common/write-all.js';
import type { ParameterValues } from '../pacemaker/parameters.js';
import { setUtilization } from '../pacemaker/tools.js';
import { wantedUtilization, type GuestSize } from '../pacemaker/utilization.js';

/** Sets the utilization attributes of the resource. Failures are only logged. */
export async function publishUtilization(
  resource: string,
  vm: GuestSize,
  values: ParameterValues,
): Promise<void> {
  for (const [name, value] of wantedUtilization(vm, (parameter) => values[parameter])) {
    await setUtilization(resource, name, value).catch((error: unknown) => {
      writeAll(2, `failed to set the utilization attribute ${name} of ${resource}: ${messageOf(error)}\n`);
    });
  }
}
