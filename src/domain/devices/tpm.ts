import type { ElementReader } from '../element-reader.js';
import { absolutePath } from '../values.js';
import { TPM_MODELS, type Tpm } from '../vm.js';

/** Returns libvirt's state directory, if the domain names one. */
function readSource(source: ElementReader | undefined): string | undefined {
  if (!source) return undefined;
  source.choice('type', ['dir']);
  return absolutePath(source, source.required('path', '/srv/vm1-tpm'))?.replace(/(?<=.)\/+$/, '');
}

/** libvirt's defaults are `tpm-tis` and version 2.0. */
export function readTpm(tpm: ElementReader | undefined, uuid: string): Tpm | undefined {
  if (!tpm) return undefined;
  const backend = tpm.child('backend');
  const model = TPM_MODELS.find((one) => one === (tpm.attribute('model') ?? 'tpm-tis'));
  if (
    !model ||
    backend?.attribute('type') !== 'emulator' ||
    (backend.attribute('version') ?? '2.0') !== '2.0'
  ) {
    tpm.refuse('tpm');
    tpm.skipRest();
    return undefined;
  }
  const source = readSource(backend.child('source'));
  // `virsh undefine` deletes libvirt's directory, so the file must be outside it.
  const defaults = {
    path: `/var/lib/kemari/${uuid}.tpm`,
    libvirt_directory: `/var/lib/libvirt/swtpm/${uuid}/tpm2`,
  };
  if (source === undefined) return { model, ...defaults };
  return { model, path: `${source}.kemari`, libvirt_directory: source, defaults };
}
