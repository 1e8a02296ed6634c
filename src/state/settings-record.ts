// settings.json: which parameter values an instance uses, and why it does not use the others. The supervisor writes it.
//
// The copy in the state directory outlives the instance. A later start falls back to it if the configuration is invalid.
import { rename, writeFile } from 'node:fs/promises';
import * as v from 'valibot';
import { readRecord } from './read-record.js';

const endpoint = { address: v.string(), port: v.number() };
const texts = v.record(v.string(), v.optional(v.string()));

const settingsRecord = v.object({
  /** The values in effect. */
  values: texts,
  /** The reason for each parameter whose configured value is not used. */
  rejected: v.record(v.string(), v.string()),
  /** The parameters whose configured value applies at the next cold boot. */
  pending: v.array(v.string()),
  /** The last usable endpoints from the configuration. */
  ends: v.object({
    listen: v.object(endpoint),
    peers: v.pipe(v.array(v.object({ node: v.string(), ...endpoint })), v.readonly()),
  }),
  /** The port of every address that has none of its own, if it has been determined since the start. */
  port: v.optional(v.number()),
  /** The fingerprint of the key that the engine was last told about. */
  key: v.optional(v.string()),
});
export type SettingsRecord = v.InferOutput<typeof settingsRecord>;

/** @param directory the run directory or the state directory */
export function settingsFile(directory: string): string {
  return `${directory}/settings.json`;
}

export async function readSettingsRecord(directory: string): Promise<SettingsRecord | undefined> {
  return await readRecord(settingsFile(directory), settingsRecord);
}

export async function writeSettingsRecord(directory: string, record: SettingsRecord): Promise<void> {
  const path = settingsFile(directory);
  await writeFile(`${path}.new`, `${JSON.stringify(record)}\n`, { mode: 0o600 });
  await rename(`${path}.new`, path);
}
