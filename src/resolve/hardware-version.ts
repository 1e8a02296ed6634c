import { find } from '../common/xml.js';
import { HARDWARE_ELEMENT, hardwareElement, KEMARI_NAMESPACE } from '../domain/hardware-version.js';
import { inspectDomain } from '../domain/read-domain.js';
import type { AdaptedFeature } from '../domain/support/adapted.js';
import type { Resolver } from './resolution.js';

/** The notices about settings that hardware version 1 ignores and version 2 applies. */
const VERSION_2: Readonly<Record<string, string>> = {
  'virtio-console': 'the virtio console',
  'clock-adjustment': "the clock's offset",
  'nic-offloads': 'the offload settings',
  'legacy-boot-device': 'modern virtio on the boot device',
} satisfies Partial<Record<AdaptedFeature, string>>;

/** Selects hardware version 2 if the domain needs it and does not state a version. */
export const selectHardwareVersion: Resolver = (domain, result) => {
  if (hardwareElement(domain)) return;
  const settings = new Set(
    inspectDomain(domain).notices.flatMap(({ feature }) => VERSION_2[feature ?? ''] ?? []),
  );
  if (settings.size === 0) return;
  const metadata = find(domain, 'metadata') ?? domain.addChild('metadata', 'uuid');
  const hardware = metadata.addChild(HARDWARE_ELEMENT);
  hardware.setAttribute('xmlns:kemari', KEMARI_NAMESPACE);
  hardware.setAttribute('version', '2');
  result.changed(hardware, `selected hardware version 2, which applies ${[...settings].join(' and ')}`);
};
