import * as v from 'valibot';
import { bounded } from '../common/bounded.js';
import { monotonic } from '../common/clock.js';
import { limits } from '../common/limits.js';
import { readShared, writeShared } from './shared-result.js';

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
  // Most monitors use the shared result.
  const { execa } = await import('execa');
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
  const waiting = [...(found?.devices ?? [])];
  const failing: string[] = [];
  const checkInTurn = async (): Promise<'late' | 'done'> => {
    for (let disk = waiting.shift(); disk; disk = waiting.shift()) {
      const args = ['--health', '--nocheck=standby', '--device', disk.type, disk.name];
      const report = await smartctl(health, args, deadline);
      // The process may be unkillable, so it keeps its slot.
      if (report === 'late') return 'late';
      if (report?.smart_status.passed === false) failing.push(disk.name);
    }
    return 'done';
  };
  const outcomes = await Promise.all(Array.from({ length: limits.smart_concurrency }, checkInTurn));
  return failing.length === 0 && outcomes.includes('late') ? undefined : failing.sort();
}

/** Like {@link failingDisks}, but the monitors of all VMs share each result through `file`. */
export async function sharedFailingDisks(
  file: string,
  deadline: number,
): Promise<readonly string[] | undefined> {
  const last = await readShared(file, v.nullable(v.array(v.string())));
  const began_ms = monotonic();
  if (last && began_ms - last.began_ms < limits.smart_valid_ms) return last.value ?? undefined;
  // The other monitors use the previous result while this check runs.
  await writeShared(file, { began_ms, value: last?.value ?? null });
  const failing = await failingDisks(deadline);
  await writeShared(file, { began_ms, value: failing ?? null });
  return failing;
}
