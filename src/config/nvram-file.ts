// The contents and the template of the UEFI variable store.
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { AgentError } from '../common/error.js';
import { TEMPLATE_SUMMARY, type StoreSummary } from '../common/store-summary.js';
import type { Nvram } from '../domain/vm.js';
import { convertImage } from '../host/images.js';
import { readImage, summaryOf } from './store-image.js';

const QCOW2_MAGIC = 'QFI\xfb';

/** @param image undefined if the file is missing or blank */
export async function summarizeNvram(nvram: Nvram, image: Buffer | undefined): Promise<StoreSummary> {
  if (!image || (await readTemplate(nvram))?.equals(image)) return TEMPLATE_SUMMARY;
  // An operating system's boot entry names its loader in UTF-16. The firmware's own entries name only devices.
  const hasLoader = ['.efi', '.EFI'].some((suffix) => image.includes(Buffer.from(suffix, 'utf16le')));
  return summaryOf(image, hasLoader ? 'boot-entries' : 'variables');
}

/** @throws AgentError missing-requirement if this node has no template */
export async function initialNvram(nvram: Nvram): Promise<Buffer> {
  const data = await readTemplate(nvram);
  if (data) return data;
  const message = `no NVRAM file or template: set <nvram template='FILE'>, or copy ${nvram.path} to this node`;
  throw new AgentError('missing-requirement', message);
}

/** Reads the template in the format of the store. */
async function readTemplate({ template, format }: Nvram): Promise<Buffer | undefined> {
  if (template === undefined) return undefined;
  const image = await readImage('nvram', template);
  const found = image?.toString('latin1', 0, QCOW2_MAGIC.length) === QCOW2_MAGIC ? 'qcow2' : 'raw';
  if (!image || found === format) return image;
  const folder = await mkdtemp(join(tmpdir(), 'kemari-nvram-'));
  try {
    const converted = join(folder, 'template');
    await convertImage(template, found, converted, format);
    return await readImage('nvram', converted);
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}
