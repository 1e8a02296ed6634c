// A cold boot that has failed for a reason that no check can see. Only another attempt shows whether it has gone.
import { rm, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import * as v from 'valibot';
import { limits } from '../../common/limits.js';
import type { ResourcePaths } from '../../common/paths.js';
import { readRecord } from '../../state/read-record.js';

const failedBoot = v.object({
  reason: v.string(),
  /** The number of consecutive failures. */
  count: v.number(),
  /** The monotonic time of the next attempt. */
  retry_at: v.number(),
});
export type FailedBoot = v.InferOutput<typeof failedBoot>;

/** Pure. */
export function nextFailure(last: FailedBoot | undefined, reason: string, now: number): FailedBoot {
  const count = (last?.count ?? 0) + 1;
  return { reason, count, retry_at: now + retryDelayMs(count) };
}

/** The delay after `count` failures in a row. Pure. */
export function retryDelayMs(count: number): number {
  return Math.min(limits.boot_retry_ms * 4 ** (count - 1), limits.boot_retry_max_ms);
}

const recordOf = ({ run_dir, resource }: ResourcePaths): string =>
  `${dirname(run_dir)}/.${resource}.failed-boot`;

/** Pacemaker restarts an instance whose boot has killed the engine. The next instance must continue the wait. Never throws. */
export async function leaveFailure(paths: ResourcePaths, failure: FailedBoot): Promise<void> {
  await writeFile(recordOf(paths), JSON.stringify(failure), { mode: 0o600 }).catch(() => undefined);
}

/** Never throws. */
export async function takeFailure(paths: ResourcePaths): Promise<FailedBoot | undefined> {
  const failure = await readRecord(recordOf(paths), failedBoot);
  if (failure) await rm(recordOf(paths)).catch(() => undefined);
  return failure;
}
