import { execa } from 'execa';
import * as v from 'valibot';
import { bounded } from '../common/bounded.js';
import { monotonic } from '../common/clock.js';
import { limits } from '../common/limits.js';

const devices = v.object({ devices: v.array(v.object({ name: v.string(), type: v.string() })) });
const health = v.object({ smart_status: v.object({ passed: v.boolean() }) });

/**
 * Runs smartctl (smartmontools 7) for at most half of the remaining time. Abandons a process in uninterruptible I/O.
 * @returns undefined if smartctl is missing or its output is invalid
 */
async function smartctl<Schema extends v.GenericSchema>(
  schema: Schema,
  args: readonly string[],
  deadline: number,
): Promise<v.InferOutput<Schema> | 'late' | undefined> {
  const timeout = Math.max(Math.min(limits.smart_ms, (deadline - monotonic()) / 2), 1);
  const options = { reject: false, timeout, maxBuffer: limits.cib_bytes } as const;
  const child = execa('smartctl', ['--json=c', ...args], options);
  const result = await bounded('smartctl', child, timeout).catch(() => undefined);
  if (!result || result.timedOut) return 'late';
  try {
    // Ignore the exit code: it is a bit mask that includes the disk's health.
    return v.parse(schema, JSON.parse(result.stdout));
  } catch {
    return undefined;
  }
}

/** Lists the disks that fail the SMART health check, or undefined on timeout. Does not wake disks in standby. */
export async function failingDisks(deadline: number): Promise<readonly string[] | undefined> {
  const found = await smartctl(devices, ['--scan'], deadline);
  if (found === 'late') return undefined;
  const results = await Promise.all(
    (found?.devices ?? []).map(async ({ name, type }) => {
      const args = ['--health', '--nocheck=standby', '--device', type, name];
      return { name, report: await smartctl(health, args, deadline) };
    }),
  );
  const failing = results.filter(({ report }) => report !== 'late' && report?.smart_status.passed === false);
  const isLate = failing.length === 0 && results.some(({ report }) => report === 'late');
  return isLate ? undefined : failing.map(({ name }) => name);
}
