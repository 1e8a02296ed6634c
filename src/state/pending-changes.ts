// Finds the configuration changes that do not apply to the running guest. They apply at its next cold boot.
import { createHash } from 'node:crypto';
import { readFile, stat, writeFile } from 'node:fs/promises';
import * as v from 'valibot';
import { bounded } from '../common/bounded.js';
import { limits } from '../common/limits.js';
import type { ResourcePaths } from '../common/paths.js';
import { readSettingsRecord } from './settings-record.js';

/** The domain XML may be on a network file system that hangs. */
const READ_TIMEOUT_MS = 2000;

const domainRecord = v.object({ path: v.string(), sha256: v.nullable(v.string()) });

const domainFile = ({ run_dir }: ResourcePaths): string => `${run_dir}/domain.json`;
/** The engine lists the differences between the running guest and the configuration that the instance started with. */
const engineFile = ({ run_dir }: ResourcePaths): string => `${run_dir}/pending.json`;

/** Records which domain XML the instance started with. */
export async function recordDomain(paths: ResourcePaths, path: string): Promise<void> {
  const record: v.InferOutput<typeof domainRecord> = { path, sha256: await digestOf(path) };
  await writeFile(domainFile(paths), `${JSON.stringify(record)}\n`, { mode: 0o600 });
}

/**
 * Returns the names of the changed parts, such as "memory" or "parameter tracker". The name "domain XML" means that the file was edited after
 * the instance started. An instance that release 0.1.0 started has no records, so its list is empty.
 */
export async function pendingChanges(paths: ResourcePaths): Promise<string[]> {
  const parts = (await readRecord(engineFile(paths), v.array(v.string()))) ?? [];
  const domain = await readRecord(domainFile(paths), domainRecord);
  const isEdited = domain !== undefined && (await digestOf(domain.path)) !== domain.sha256;
  const parameters = (await readSettingsRecord(paths.run_dir))?.pending ?? [];
  return [...parts, ...(isEdited ? ['domain XML'] : []), ...parameters.map((name) => `parameter ${name}`)];
}

async function readRecord<Output>(
  path: string,
  schema: v.GenericSchema<unknown, Output>,
): Promise<Output | undefined> {
  const text = await readFile(path, 'utf8').catch(() => '');
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), schema), text);
  return parsed.success ? parsed.output : undefined;
}

/** Returns null unless `path` is a readable file of an acceptable size. */
async function digestOf(path: string): Promise<string | null> {
  const read = async (): Promise<string | null> => {
    const found = await stat(path);
    if (!found.isFile() || found.size > limits.config_bytes) return null;
    return createHash('sha256')
      .update(await readFile(path))
      .digest('hex');
  };
  return await bounded(`reading ${path}`, read(), READ_TIMEOUT_MS).catch(() => null);
}
