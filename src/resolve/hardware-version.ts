import { find } from '../common/xml.js';
import {
  HARDWARE_ELEMENT,
  hardwareElement,
  KEMARI_NAMESPACE,
  LATEST_VERSION,
} from '../domain/hardware-version.js';
import type { Resolver } from './resolution.js';

/** Selects the latest hardware version, which is the closest to libvirt, unless the domain states a version. */
export const selectHardwareVersion: Resolver = (domain, result) => {
  if (hardwareElement(domain)) return;
  const metadata = find(domain, 'metadata') ?? domain.addChild('metadata', 'uuid');
  const hardware = metadata.addChild(HARDWARE_ELEMENT);
  hardware.setAttribute('xmlns:kemari', KEMARI_NAMESPACE);
  hardware.setAttribute('version', String(LATEST_VERSION));
  result.changed(hardware, `selected hardware version ${LATEST_VERSION}`);
};
