// Finds the configuration changes that do not apply to the running guest. They apply at its next cold boot.
import { createHash } from 'node:crypto';
import { readFile, stat, writeFile } from 'node:fs/promises';
import * as v from 'valibot';
import { bounded } from '../common/bounded.js';
import { limits } from '../common/limits.js';
import { setMarker } from '../common/marker-file.js';
import type { ResourcePaths } from '../common/paths.js';
import { readRecord } from './read-record.js';
import { readSettingsRecord } from './settings-record.js';

const domainRecord = v.object({ path: v.string(), sha256: v.nullable(v.string()) });

const domainFile = ({ run_dir }: ResourcePaths): string => `${run_dir}/domain.json`;
/** The engine lists the differences between the running guest and the configuration that the instance started with. */
const engineFile = ({ run_dir }: ResourcePaths): string => `${run_dir}/pending.json`;

/** See `editedDomain`. */
type Edit = string | null | undefined;

interface DomainReads {
  outstanding: Promise<Edit> | undefined;
  /** The result of the last completed read. */
  digest: Edit;
}

/**
 * The reads of this process, by run directory. A timeout cannot cancel a read on a hung file system, and each such read blocks
 * one of libuv's four threads. A repeated read would therefore stall all file access, including the writes of `state.json`.
 */
const domainReads = new Map<string, DomainReads>();

/** Records which domain XML the instance started with. */
export async function recordDomain(paths: ResourcePaths, path: string): Promise<void> {
  const record: v.InferOutput<typeof domainRecord> = { path, sha256: await inTime(digestOf(path)) };
  await writeFile(domainFile(paths), `${JSON.stringify(record)}\n`, { mode: 0o600 });
}

/**
 * Returns the names of the changed parts, such as "memory" or "parameter tracker". The name "domain XML" means that the file was edited after
 * the instance started.
 * While the file system of the domain XML hangs, the last result for that file stays in effect.
 */
export async function pendingChanges(paths: ResourcePaths): Promise<string[]> {
  const parts = (await readRecord(engineFile(paths), v.array(v.string()))) ?? [];
  await inTime(editedDomain(paths));
  const isEdited = readsOf(paths).digest !== undefined;
  const parameters = (await readSettingsRecord(paths.run_dir))?.pending ?? [];
  return [...parts, ...(isEdited ? ['domain XML'] : []), ...parameters.map((name) => `parameter ${name}`)];
}

/**
 * Returns the digest of the domain XML if it was edited after the instance started, and null if it has become unreadable.
 * Never throws, but waits for as long as the file system hangs. Concurrent calls share one read.
 */
export function editedDomain(paths: ResourcePaths): Promise<Edit> {
  const reads = readsOf(paths);
  return (reads.outstanding ??= readEdit(paths).then((digest) => {
    reads.outstanding = undefined;
    return (reads.digest = digest);
  }));
}

async function readEdit(paths: ResourcePaths): Promise<Edit> {
  const domain = await readRecord(domainFile(paths), domainRecord);
  const digest = domain && (await digestOf(domain.path));
  return digest === domain?.sha256 ? undefined : digest;
}

function readsOf({ run_dir }: ResourcePaths): DomainReads {
  const reads = domainReads.get(run_dir) ?? { outstanding: undefined, digest: undefined };
  domainReads.set(run_dir, reads);
  return reads;
}

/** Whether the domain XML was edited after the instance started, and is readable. */
export async function hasEditedDomain(paths: ResourcePaths): Promise<boolean> {
  return typeof (await inTime(editedDomain(paths))) === 'string';
}

/**
 * Tells the promote action whether it will boot the guest, and must therefore apply the pending changes first.
 * @returns false if the marker could not be updated
 */
export function markEmpty({ empty_marker }: ResourcePaths, isEmpty: boolean): boolean {
  return setMarker(empty_marker, isEmpty);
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
  return await read().catch(() => null);
}

function inTime<Digest>(reading: Promise<Digest>): Promise<Digest | null> {
  return bounded('reading the domain XML', reading, limits.domain_read_ms).catch(() => null);
}
