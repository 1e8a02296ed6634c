// Reads an optional JSON record from the run directory or the state directory.
import { readFile } from 'node:fs/promises';
import * as v from 'valibot';

/** @returns undefined if the file is unreadable or does not match `schema` */
export async function readRecord<Output>(
  path: string,
  schema: v.GenericSchema<unknown, Output>,
): Promise<Output | undefined> {
  const text = await readFile(path, 'utf8').catch(() => '');
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), schema), text);
  return parsed.success ? parsed.output : undefined;
}
