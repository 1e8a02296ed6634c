import type { ElementReader } from '../element-reader.js';
import type { Platform } from '../platform.js';
import { absolutePath, pathText, YES_NO } from '../values.js';
import type { Nvram } from '../vm.js';

export interface Firmware {
  readonly image: string | undefined;
  readonly format?: 'qcow2';
  readonly nvram: Nvram | undefined;
  /** Only code in System Management Mode may write to the variable store. Secure Boot relies on this. */
  readonly isSecure: boolean;
}

function readNvramPath(nvram: ElementReader): string | undefined {
  const name = nvram.choice('type', ['file', 'block']) === 'block' ? 'dev' : 'file';
  const source = nvram.child('source');
  if (source) return absolutePath(source, source.required(name, '/srv/vm1_VARS.fd'));
  if (nvram.text() !== '') return pathText(nvram);
  nvram.refuseMissing('firmware-autoselection', 'a path');
  return undefined;
}

function readNvram(nvram: ElementReader): Nvram {
  return {
    path: readNvramPath(nvram) ?? '',
    template: absolutePath(nvram, nvram.attribute('template')),
    format: nvram.choice('format', ['raw', 'qcow2']) ?? 'raw',
  };
}

export function readFirmware(os: ElementReader | undefined, { isBasic, isQ35 }: Platform): Firmware {
  const isEfi = os?.choice('firmware', ['bios', 'efi']) === 'efi';
  const loader = os?.child('loader');
  const nvram = os?.child('nvram');
  const type = loader?.choice('type', ['pflash', 'rom']);
  const isReadOnly = loader?.choice('readonly', YES_NO) === 'yes';
  const isSecure = loader?.choice('secure', YES_NO) === 'yes';
  const isStateless = loader?.choice('stateless', YES_NO) === 'yes';
  const format = loader?.choice('format', ['raw', 'qcow2']);
  if (!loader?.text()) {
    if (isEfi || isSecure || nvram) os?.refuseMissing('firmware-autoselection', 'a <loader> path');
    nvram?.skipRest();
    return { image: undefined, nvram: undefined, isSecure: false };
  }
  if (loader.text().endsWith('/hvmloader')) loader.refuse('xen-loader');
  else if (!isReadOnly && type !== 'rom')
    loader.invalid("must have readonly='yes': writes to the firmware image are not replicated");
  if (isSecure && !isQ35) loader.invalid("has secure='yes', which needs q35: use a pc-q35 machine type");
  if (!nvram && !isStateless) {
    if (isSecure) os?.refuseMissing('firmware-autoselection', '<nvram>');
    else if (type === 'pflash' && !isBasic) loader.adapt('volatile-variables');
  }
  return {
    image: pathText(loader),
    ...(format === 'qcow2' && { format }),
    nvram: nvram && readNvram(nvram),
    isSecure,
  };
}
