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
import { digestOf, isBlank, readImage, summaryOf } from './store-image.js';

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
}: Pick<Tpm, 'libvirt_directory'>): Promise<Buffer | undefined> {
  return readImage('tpm', join(libvirt_directory, SWTPM_STATE));
}

/**
 * Holds the digests of both states at the last conversion. An import writes `FILE LIBVIRT`. An export of a used file writes
 * `exported LIBVIRT FILE`, because the first digest marks the file as unused.
 */
export function conversionRecord({ path }: Tpm): string {
  return `${path}.imported`;
}

/** The files that {@link checkSwtpm} and {@link isOutdatedImport} read. */
export function tpmInputs(tpm: Tpm): string[] {
  return [SWTPM, tpm.path, conversionRecord(tpm), join(tpm.libvirt_directory, SWTPM_STATE)];
}

/** What has happened to the two states since the last conversion. Without a record, both count as changed. */
interface Changes {
  /** No guest has run from the file since its import. */
  readonly is_unused: boolean;
  readonly has_file_changed: boolean;
  readonly has_libvirt_changed: boolean;
}

async function changesSinceConversion(
  tpm: Tpm,
  image: Buffer,
  libvirt: Buffer | undefined,
): Promise<Changes> {
  const record = await readImage('tpm', conversionRecord(tpm));
  const [imported, libvirtDigest, exported] = record?.toString().trim().split(' ') ?? [];
  const digest = digestOf(image);
  return {
    is_unused: imported === digest,
    has_file_changed: imported !== digest && exported !== digest,
    has_libvirt_changed: libvirt !== undefined && libvirtDigest !== digestOf(libvirt),
  };
}

async function recordConversion(tpm: Tpm, image: Buffer, libvirt: Buffer, isUnused: boolean): Promise<void> {
  const fields = isUnused
    ? [digestOf(image), digestOf(libvirt)]
    : ['exported', digestOf(libvirt), digestOf(image)];
  await writeFile(conversionRecord(tpm), `${fields.join(' ')}\n`, { mode: 0o600, flush: true });
  await syncFolderOf(conversionRecord(tpm));
}

/** Records that libvirt's directory now has the state `libvirt`, which was converted from `image`. */
export async function recordExport(tpm: Tpm, image: Buffer, libvirt: Buffer): Promise<void> {
  const { is_unused } = await changesSinceConversion(tpm, image, libvirt);
  await recordConversion(tpm, image, libvirt, is_unused);
}

/**
 * `unexported`: libvirt's directory lacks the state in Kemari's file. `superseded`: libvirt has written a later one.
 * `diverged`: both states have changed, so the operator must choose.
 */
export type ExportState = 'none' | 'exported' | 'unexported' | 'superseded' | 'diverged';

export async function exportStateOf(tpm: Tpm): Promise<ExportState> {
  const image = await readImage('tpm', tpm.path);
  if (image && isBlank(image)) return 'none';
  const libvirt = await readLibvirtState(tpm);
  if (!libvirt) return 'unexported';
  if (!image) return 'superseded';
  const { has_file_changed, has_libvirt_changed } = await changesSinceConversion(tpm, image, libvirt);
  if (has_file_changed) return has_libvirt_changed ? 'diverged' : 'unexported';
  return has_libvirt_changed ? 'superseded' : 'exported';
}

/** @param image undefined if the file is missing or blank */
export async function summarizeTpm(tpm: Tpm, image: Buffer | undefined): Promise<StoreSummary> {
  if (image && !(await changesSinceConversion(tpm, image, undefined)).is_unused)
    return summaryOf(image, 'variables');
  const imported = (await readLibvirtState(tpm)) ?? image;
  return imported ? summaryOf(imported, 'imported') : TEMPLATE_SUMMARY;
}

/**
 * Whether libvirt has run the guest since the last conversion.
 * @throws AgentError missing-requirement if Kemari has run the guest too, so that the operator must choose
 */
export async function isOutdatedImport(tpm: Tpm, image: Buffer): Promise<boolean> {
  const libvirt = await readLibvirtState(tpm);
  if (!libvirt) return false;
  const { is_unused, has_libvirt_changed } = await changesSinceConversion(tpm, image, libvirt);
  if (is_unused || !has_libvirt_changed) return has_libvirt_changed;
  const message = `libvirt's TPM state has changed; follow "Choose between two states" in docs/tpm.md: ${tpm.path}`;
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
export async function initialTpm(tpm: Tpm, engine: string): Promise<Buffer> {
  const libvirt = await readLibvirtState(tpm);
  await requireMoved(tpm, libvirt !== undefined);
  if (!libvirt) return Buffer.alloc(TPM_FILE_BYTES);
  const data = await convertTpmState(engine, 'import', libvirt).catch((error: unknown) => {
    const message = `failed to import libvirt's TPM state; see docs/tpm.md: ${tpm.libvirt_directory}: ${messageOf(error)}`;
    throw new AgentError('missing-requirement', message, { cause: error });
  });
  await mkdirDurably(dirname(tpm.path), 0o755);
  await recordConversion(tpm, data, libvirt, true);
  return data;
}
