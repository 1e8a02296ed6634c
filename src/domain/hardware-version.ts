// A file that a release has run keeps its hardware. A setting that a release ignored therefore takes effect only in a
// file that asks for a later hardware version.
import type { Element } from '../common/xml.js';
import type { ElementReader } from './element-reader.js';

export const KEMARI_NAMESPACE = 'urn:kemari:domain';
export const HARDWARE_ELEMENT = 'kemari:hardware';

const VERSIONS = [1, 2, 3, 4] as const;
export type HardwareVersion = (typeof VERSIONS)[number];
export const LATEST_VERSION: HardwareVersion = 4;

/** The element that states the version. libvirt keeps it and gives it no meaning. */
export function hardwareElement({ children }: Element): Element | undefined {
  const metadata = children.filter(({ name }) => name === 'metadata').flatMap((one) => one.children);
  return metadata.find(({ name }) => name === HARDWARE_ELEMENT);
}

export function hardwareVersionOf(root: Element): HardwareVersion {
  const stated = hardwareElement(root)?.attributes.get('version');
  return VERSIONS.find((version) => String(version) === stated) ?? 1;
}

/** Refuses a version that this release does not know. */
export function checkHardwareVersion(domain: ElementReader): void {
  for (const metadata of domain.children('metadata')) {
    metadata.child(HARDWARE_ELEMENT)?.choice('version', VERSIONS.map(String));
    metadata.skipRest();
  }
}
