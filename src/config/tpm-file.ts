// The contents of the TPM state file, and libvirt's state from which it starts.
import { constants } from 'node:fs';
import { access, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { mkdirDurably, syncFolderOf } from '../common/durable-file.js';
import { AgentError, messageOf, systemCodeOf } from '../common/error.js';
import { TEMPLATE_SUMMARY, type StoreSummary } from '../common/store-summary.js';
import type { Tpm } from '../domain/vm.js';
import { SWTPM_STATE, convertTpmState } from '../host/convert-tpm.js';
import { installCommand } from '../host/install-hint.js';
import { digestOf, isBlank, readImage, summaryOf, type StoreImage } from './store-image.js';

/** See native/src/limits.rs. */
export const TPM_FILE_BYTES = 512 << 10;
const SWTPM = '/usr/bin/swtpm';

/** @throws AgentError missing-requirement */
export async function checkSwtpm(program = SWTPM): Promise<void> {
  await access(program, constants.X_OK).catch((error: unknown) => {
    throw new AgentError(
      'missing-requirement',
      `<tpm> needs ${program}, which cannot be run (${systemCodeOf(error) ?? messageOf(error)}): run ${installCommand('swtpm')}`,
      { cause: error },
    );
  });
}

function readLibvirtState({
  libvirt_directory,
}: Pick<Tpm, 'libvirt_directory'>): Promise<StoreImage | undefined> {
  return readImage('tpm', join(libvirt_directory, SWTPM_STATE));
}

/** Holds the digests of the last conversion's result and of its source. */
export function conversionRecord({ path }: Tpm): string {
  return `${path}.imported`;
}

/** Returns the digest of libvirt's state from which `image` was converted, unless a guest has run from the file since. */
async function sourceIfUnused(tpm: Tpm, image: StoreImage): Promise<string | undefined> {
  const record = await readImage('tpm', conversionRecord(tpm));
  const [result, source] = record?.data.toString().trim().split(' ') ?? [];
  return result === digestOf(image.data) ? source : undefined;
}

/** @param image undefined if the file is missing or blank */
export async function summarizeTpm(tpm: Tpm, image: StoreImage | undefined): Promise<StoreSummary> {
  if (image && (await sourceIfUnused(tpm, image)) === undefined) return summaryOf(image, 'variables');
  const imported = (await readLibvirtState(tpm)) ?? image;
  return imported ? summaryOf(imported, 'imported') : TEMPLATE_SUMMARY;
}

/**
 * Whether libvirt has run the guest since the conversion that created `image`.
 * @throws AgentError missing-requirement if Kemari has run the guest too, so that the operator must choose
 */
export async function isOutdatedImport(tpm: Tpm, image: StoreImage): Promise<boolean> {
  const libvirt = await readLibvirtState(tpm);
  if (!libvirt) return false;
  const source = await sourceIfUnused(tpm, image);
  if (source !== undefined) return source !== digestOf(libvirt.data);
  if (libvirt.modified_s <= image.modified_s) return false;
  const message = `libvirt's TPM state is newer than Kemari's; follow "Choose between two states" in docs/tpm.md: ${tpm.path}`;
  throw new AgentError('missing-requirement', message);
}

/** A new <source> must not give the guest a new TPM, or libvirt's older state. @throws AgentError missing-requirement */
async function requireMoved({ defaults }: Tpm, hasLibvirtState: boolean): Promise<void> {
  if (!defaults) return;
  const file = await readImage('tpm', defaults.path);
  const hasFile = file !== undefined && !isBlank(file);
  if (!hasFile && (hasLibvirtState || !(await readLibvirtState(defaults)))) return;
  const left = hasFile ? defaults.path : defaults.libvirt_directory;
  const message = `the TPM state is not in <source> yet; follow "Move the state" in docs/tpm.md: ${left}`;
  throw new AgentError('missing-requirement', message);
}

/**
 * Converts libvirt's state if this node has it. Otherwise the file is blank, and the first boot creates a TPM.
 * @throws AgentError missing-requirement
 */
export async function initialTpm(tpm: Tpm, engine: string): Promise<StoreImage> {
  const libvirt = await readLibvirtState(tpm);
  await requireMoved(tpm, libvirt !== undefined);
  if (!libvirt) return { data: Buffer.alloc(TPM_FILE_BYTES), modified_s: 1 };
  const data = await convertTpmState(engine, 'import', libvirt.data).catch((error: unknown) => {
    const message = `failed to import libvirt's TPM state; see docs/tpm.md: ${tpm.libvirt_directory}: ${messageOf(error)}`;
    throw new AgentError('missing-requirement', message, { cause: error });
  });
  await mkdirDurably(dirname(tpm.path), 0o755);
  const record = `${digestOf(data)} ${digestOf(libvirt.data)}\n`;
  await writeFile(conversionRecord(tpm), record, { mode: 0o600, flush: true });
  await syncFolderOf(conversionRecord(tpm));
  return { ...libvirt, data };
}
