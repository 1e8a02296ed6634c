// Lets the VMs of a host share the result of a periodic check through a file.
import { readFile, rename, rm, writeFile } from 'node:fs/promises';
import * as v from 'valibot';
import { monotonic } from '../common/clock.js';

export interface SharedResult<Value> {
  /** The monotonic time at which the check began. */
  readonly began_ms: number;
  readonly value: Value;
}

/** @returns undefined if the file is missing or damaged */
export async function readShared<Value>(
  file: string,
  schema: v.GenericSchema<unknown, Value>,
): Promise<SharedResult<Value> | undefined> {
  const record = v.pipe(v.string(), v.parseJson(), v.object({ began_ms: v.number(), value: v.unknown() }));
  const parsed = v.safeParse(record, await readFile(file, 'utf8').catch(() => ''));
  if (!parsed.success || parsed.output.began_ms > monotonic()) return undefined;
  const value = v.safeParse(schema, parsed.output.value);
  return value.success ? { began_ms: parsed.output.began_ms, value: value.output } : undefined;
}

/** Never throws. Without the file, each VM runs its own check. */
export async function writeShared(file: string, result: SharedResult<unknown>): Promise<void> {
  const temporary = `${file}.${process.pid}`;
  await writeFile(temporary, JSON.stringify(result), { mode: 0o600 })
    .then(() => rename(temporary, file))
    .catch(() => rm(temporary, { force: true }).catch(() => undefined));
}
