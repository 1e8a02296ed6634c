import { createHash } from 'node:crypto';
import { createReadStream, existsSync } from 'node:fs';
import { mkdir, mkdtemp, rm, stat, truncate, utimes, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import * as v from 'valibot';
import { createDurably } from '../common/durable-file.js';
import { AgentError, messageOf, systemCodeOf } from '../common/error.js';
import { NVRAM_CONTENTS } from '../common/nvram-contents.js';
import type { Nvram } from '../domain/vm.js';
import { convertImage } from '../host/images.js';
import { isDevice, nvramBitmap, type NvramStore } from './nvram.js';

/** Twice QEMU's limit for flash chips, which leaves room for qcow2 metadata. */
const IMAGE_MAX_BYTES = 16 << 20;
const QCOW2_MAGIC = 'QFI\xfb';

/** What the nodes compare to choose among their copies of the store. */
export const nvramSummary = v.object({
  contents: v.picklist(NVRAM_CONTENTS),
  modified_s: v.pipe(v.number(), v.integer()),
  digest: v.string(),
});
export type NvramSummary = v.InferOutput<typeof nvramSummary>;

/** Describes this node's copy without changing it. */
export async function summarizeNvram(nvram: NvramStore): Promise<NvramSummary> {
  const image = await readImage(nvram.path);
  if (!image || isBlank(image) || (await readTemplate(nvram))?.equals(image))
    return { contents: 'template', modified_s: 0, digest: '0' };
  // An operating system's boot entry names its loader in UTF-16. The firmware's own entries name only devices.
  const hasLoader = ['.efi', '.EFI'].some((suffix) => image.includes(Buffer.from(suffix, 'utf16le')));
  return {
    contents: hasLoader ? 'boot-entries' : 'variables',
    modified_s: Math.max(Math.floor((await stat(nvram.path)).mtimeMs / 1000), 0),
    digest: createHash('sha256').update(image).digest('hex').slice(0, 16),
  };
}

/**
 * Creates a missing or blank store from its template. Backs up a used copy before the first sync can overwrite it.
 * @throws AgentError missing-requirement
 */
export async function prepareNvram(nvram: NvramStore, stateDir: string): Promise<NvramSummary> {
  const { path, mode } = nvram;
  try {
    if (isDevice(path)) return await summarizeNvram(nvram);
    const image = await readImage(path);
    if (!image || isBlank(image)) {
      await initialize(nvram, image !== undefined);
      // The bitmap describes the previous contents.
      await rm(nvramBitmap(stateDir), { force: true });
    }
    const summary = await summarizeNvram(nvram);
    const isFirstUse = mode === 'replicated' && !existsSync(nvramBitmap(stateDir));
    if (image && isFirstUse && summary.contents !== 'template')
      await createDurably(`${path}.before-kemari`, image, 0o600);
    return summary;
  } catch (error) {
    throw accessError(path, error);
  }
}

/**
 * Checks that this node has the store or its template. Changes nothing.
 * @throws AgentError missing-requirement
 */
export async function checkNvram(nvram: Nvram): Promise<void> {
  try {
    // The template cannot replace a missing device.
    if (isDevice(nvram.path)) await stat(nvram.path);
    else if (!(await readImage(nvram.path))) await requireTemplate(nvram);
  } catch (error) {
    throw accessError(nvram.path, error);
  }
}

function accessError(path: string, error: unknown): AgentError {
  if (error instanceof AgentError) return error;
  const message = `failed to access the NVRAM file (${systemCodeOf(error) ?? messageOf(error)}): check ${path} and its template`;
  return new AgentError('missing-requirement', message, { cause: error });
}

async function requireTemplate(nvram: Nvram): Promise<Buffer> {
  const template = await readTemplate(nvram);
  if (template) return template;
  const message = `no NVRAM file or template: set <nvram template='FILE'>, or copy ${nvram.path} to this node`;
  throw new AgentError('missing-requirement', message);
}

async function initialize(nvram: NvramStore, exists: boolean): Promise<void> {
  const { path } = nvram;
  const template = await requireTemplate(nvram);
  await mkdir(dirname(path), { recursive: true, mode: 0o755 });
  // Two nodes may initialize a shared file at once. Neither may replace the inode that the other has seen.
  if (exists) {
    await truncate(path, template.length);
    await writeFile(path, template, { flag: 'r+', flush: true });
  } else if (!(await createDurably(path, template, 0o600))) return;
  // After a firmware update this file no longer equals the template. It must still lose against every used copy.
  await utimes(path, 1, 1);
}

/** Reads the template in the format of the store. */
async function readTemplate({ template, format }: Nvram): Promise<Buffer | undefined> {
  if (template === undefined) return undefined;
  const image = await readImage(template);
  const found = image?.toString('latin1', 0, QCOW2_MAGIC.length) === QCOW2_MAGIC ? 'qcow2' : 'raw';
  if (!image || found === format) return image;
  const folder = await mkdtemp(join(tmpdir(), 'kemari-nvram-'));
  try {
    const converted = join(folder, 'template');
    await convertImage(template, found, converted, format);
    return await readImage(converted);
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

/** @returns undefined if the file does not exist */
async function readImage(path: string): Promise<Buffer | undefined> {
  const found = await stat(path).catch((error: unknown) => {
    if (systemCodeOf(error) !== 'ENOENT') throw error;
  });
  if (!found) return undefined;
  if (!(found.isFile() || found.isBlockDevice()) || found.size > IMAGE_MAX_BYTES)
    throw new AgentError(
      'missing-requirement',
      `${path} is not a flash image of at most 16 MiB: correct <nvram>`,
    );
  return await buffer(createReadStream(path, { end: IMAGE_MAX_BYTES }));
}

/** Empty, zeroed or erased. */
function isBlank(image: Buffer): boolean {
  return image.every((byte) => byte === 0 || byte === 0xff);
}
