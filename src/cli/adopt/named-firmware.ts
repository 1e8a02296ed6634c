// Import keeps <os firmware='efi'> beside the loader that it has selected. libvirt 9.0 refuses a definition with both.
import { attributeAt, find } from '../../common/xml.js';
import { parseDomain } from '../../domain/read-domain.js';

/** The definition without the request to select a firmware, or undefined if it does not also name a loader. Pure. */
export function withNamedFirmware(text: string, file: string): string | undefined {
  const document = parseDomain(text, file);
  const os = find(document.root, 'os');
  if (!os?.attributes.has('firmware') || (find(os, 'loader')?.text ?? '') === '') return undefined;
  os.removeAttribute('firmware');
  find(os, 'firmware')?.remove();
  // libvirt turns SMM on by itself only for a firmware that it selects.
  const { root } = document;
  if (attributeAt(os, 'loader', 'secure') === 'yes' && !find(root, 'features/smm'))
    (find(root, 'features') ?? root.addChild('features', 'os')).addChild('smm').setAttribute('state', 'on');
  return document.toString();
}
