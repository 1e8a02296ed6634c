// A device store is the non-volatile memory of a device: the UEFI variables, or the permanent state of the TPM.
import * as v from 'valibot';

/** The names of the stores in `disk_mode`, in backups and in the state directory. They do not count as disks elsewhere. */
export const STORE_NAMES = ['nvram', 'tpm'] as const;
export type StoreName = (typeof STORE_NAMES)[number];

export function isStoreName(name: string): name is StoreName {
  return STORE_NAMES.some((one) => one === name);
}

/**
 * What a store holds, from least to most valuable.
 * - `template`: nothing of the guest's. This includes a missing or blank file.
 * - `imported`: libvirt's TPM state, with which Kemari has not run the guest yet.
 * - `variables`: anything else that the guest has written.
 * - `boot-entries`: UEFI variables that name a boot loader.
 */
export const STORE_CONTENTS = ['template', 'imported', 'variables', 'boot-entries'] as const;

/** What the nodes compare to choose among their copies of a store. */
export const storeSummary = v.object({
  contents: v.picklist(STORE_CONTENTS),
  digest: v.string(),
});
export type StoreSummary = v.InferOutput<typeof storeSummary>;

/** One summary for each replicated store. */
export type StoreSummaries = Readonly<Partial<Record<StoreName, StoreSummary | undefined>>>;

export const TEMPLATE_SUMMARY: StoreSummary = { contents: 'template', digest: '0' };
