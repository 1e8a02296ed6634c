// Checks whether the nodes have room for the guest's next boot. The answer holds until the guest's size or the cluster's
// configuration changes, so the periodic check of the next boot does not run the scheduler.
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import * as v from 'valibot';
import { bounded } from '../common/bounded.js';
import { monotonic } from '../common/clock.js';
import { AgentError, messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { ResourcePaths } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import { configurationTime } from '../pacemaker/configuration-time.js';
import type { ParameterValues } from '../pacemaker/parameters.js';
import { predictOverflow } from '../pacemaker/update-utilization.js';
import { wantedUtilization, type GuestSize } from '../pacemaker/utilization.js';
import { readRecord } from '../state/read-record.js';

const capacityRecord = v.object({ inputs: v.string(), overflow: v.nullable(v.string()) });

/**
 * A cluster that does not answer leaves the last answer in effect.
 * @returns whether the answer is current
 * @throws AgentError missing-requirement
 */
export async function checkCapacity(
  { resource, run_dir }: ResourcePaths,
  vm: GuestSize,
  values: ParameterValues,
): Promise<boolean> {
  const wanted = wantedUtilization(vm, (parameter) => values[parameter]);
  if (wanted.length === 0) return true;
  const file = join(run_dir, 'capacity-checked');
  const inputs = JSON.stringify([wanted, await configurationTime()]);
  let record = await readRecord(file, capacityRecord);
  try {
    if (record?.inputs !== inputs) {
      const asked = predictOverflow(resource, wanted, monotonic() + limits.whole_cib_ms);
      const overflow = await bounded('asking the scheduler', asked, limits.whole_cib_ms);
      record = { inputs, overflow: overflow?.message ?? null };
      await writeFile(file, JSON.stringify(record), { mode: 0o600 });
    }
  } catch (error) {
    writeAll(2, `failed to check the capacity of the nodes: ${messageOf(error)}\n`);
  }
  if (typeof record?.overflow === 'string') throw new AgentError('missing-requirement', record.overflow);
  return record?.inputs === inputs;
}
