// Inspects and creates this node's file of a device store.
import { existsSync } from 'node:fs';
import { stat, truncate, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { createDurably, mkdirDurably, removeDurably } from '../common/durable-file.js';
import { AgentError, messageOf, systemCodeOf } from '../common/error.js';
import type { StoreSummary } from '../common/store-summary.js';
import type { Nvram, Tpm } from '../domain/vm.js';
import { isDevice, storeBitmap, type DeviceStore } from './device-store.js';
import { initialNvram, summarizeNvram } from './nvram-file.js';
import { isBlank, readImage } from './store-image.js';
import { initialTpm, isOutdatedImport, summarizeTpm } from './tpm-file.js';

/** Describes this node's copy without changing it. */
export async function summarizeStore(store: DeviceStore): Promise<StoreSummary> {
  const image = await readImage(store.name, store.path);
  const used = image && !isBlank(image) ? image : undefined;
  return await (store.name === 'tpm' ? summarizeTpm(store, used) : summarizeNvram(store, used));
}

/**
 * Fills a store that holds nothing of value. Backs up a used copy before the first sync can overwrite it.
 * @throws AgentError missing-requirement
 */
export async function prepareStore(
  store: DeviceStore,
  stateDir: string,
  engine: string,
): Promise<StoreSummary> {
  const { name, path, mode } = store;
  try {
    if (isDevice(path)) return await summarizeStore(store);
    const image = await readImage(name, path);
    const bitmap = storeBitmap(stateDir, name);
    if (!image || isBlank(image) || (store.name === 'tpm' && (await isOutdatedImport(store, image)))) {
      await initialize(
        path,
        image,
        await (store.name === 'tpm' ? initialTpm(store, engine) : initialNvram(store)),
      );
      // The bitmap describes the previous contents.
      await removeDurably(bitmap);
    }
    const summary = await summarizeStore(store);
    const isOnlyCopy = summary.contents !== 'template' && summary.contents !== 'imported';
    if (image && isOnlyCopy && mode === 'replicated' && !existsSync(bitmap))
      await createDurably(`${path}.before-kemari`, image, 0o600);
    return summary;
  } catch (error) {
    throw accessError(store, error);
  }
}

/**
 * Checks that this node has the UEFI variable store or its template. Changes nothing.
 * @throws AgentError missing-requirement
 */
export async function checkNvram(nvram: Nvram): Promise<void> {
  try {
    // The template cannot replace a missing device.
    if (isDevice(nvram.path)) await stat(nvram.path);
    else if (!(await readImage('nvram', nvram.path))) await initialNvram(nvram);
  } catch (error) {
    throw accessError({ name: 'nvram', path: nvram.path }, error);
  }
}

/**
 * Checks that a start could use this node's TPM state file. A start creates a missing one. Changes nothing.
 * @throws AgentError missing-requirement
 */
export async function checkTpmFile(tpm: Tpm): Promise<void> {
  try {
    const image = isDevice(tpm.path) ? undefined : await readImage('tpm', tpm.path);
    if (image && !isBlank(image)) await isOutdatedImport(tpm, image);
  } catch (error) {
    throw accessError({ name: 'tpm', path: tpm.path }, error);
  }
}

function accessError({ name, path }: Pick<DeviceStore, 'name' | 'path'>, error: unknown): AgentError {
  if (error instanceof AgentError) return error;
  const [what, source] = name === 'tpm' ? ['TPM state', "libvirt's state"] : ['NVRAM', 'its template'];
  const message = `failed to access the ${what} file (${systemCodeOf(error) ?? messageOf(error)}): check ${path} and ${source}`;
  return new AgentError('missing-requirement', message, { cause: error });
}

async function initialize(path: string, existing: Buffer | undefined, initial: Buffer): Promise<void> {
  // The other node may be about to boot from a shared blank file.
  if (existing?.equals(initial)) return;
  await mkdirDurably(dirname(path), 0o755);
  // Two nodes may initialize a shared file at once. Neither may replace the inode that the other has seen.
  if (existing) {
    await truncate(path, initial.length);
    await writeFile(path, initial, { flag: 'r+', flush: true });
  } else await createDurably(path, initial, 0o600);
}
