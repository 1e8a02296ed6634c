// The files on which a passed `kemari check-start` depends. The supervisor repeats the check when one of them changes.
import { rm, writeFile } from 'node:fs/promises';
import * as v from 'valibot';
import type { ResourcePaths } from '../common/paths.js';
import { readRecord } from './read-record.js';

const absolutePaths = v.array(v.pipe(v.string(), v.startsWith('/')));
const startInputs = v.object({ files: absolutePaths, written: absolutePaths });
export type StartInputs = v.InferOutput<typeof startInputs>;

const fileOf = ({ run_dir }: ResourcePaths): string => `${run_dir}/start-inputs.json`;

export function writeStartInputs(paths: ResourcePaths, inputs: StartInputs): Promise<void> {
  return writeFile(fileOf(paths), JSON.stringify(inputs), { mode: 0o600 });
}

/** Removes the record, so that it never stands for a later check. @returns undefined if the check has left none */
export async function takeStartInputs(paths: ResourcePaths): Promise<StartInputs | undefined> {
  const inputs = await readRecord(fileOf(paths), startInputs);
  return await rm(fileOf(paths), { force: true }).then(
    () => inputs,
    () => undefined,
  );
}
