// Reads the offload settings of an interface as properties of QEMU's virtio-net device.
import type { ElementReader } from '../element-reader.js';
import type { Platform } from '../platform.js';
import { ON_OFF, properties } from '../values.js';
import type { Properties } from '../vm.js';

/** The QEMU property for each attribute of <host> and <guest>. */
const PROPERTIES = {
  host: {
    ...{ csum: 'csum', gso: 'gso', mrg_rxbuf: 'mrg_rxbuf' },
    ...{ tso4: 'host_tso4', tso6: 'host_tso6', ecn: 'host_ecn', ufo: 'host_ufo' },
  },
  guest: { csum: 'guest_csum', tso4: 'guest_tso4', tso6: 'guest_tso6', ecn: 'guest_ecn', ufo: 'guest_ufo' },
};

export function readOffloads(
  driver: ElementReader | undefined,
  isVirtio: boolean,
  { hardwareVersion }: Platform,
): Properties {
  const settings = Object.entries(PROPERTIES).flatMap(([side, names]) => {
    const element = driver?.child(side);
    if (element && isVirtio && hardwareVersion > 1)
      return Object.entries(names).map(
        ([name, property]) => [property, element.choice(name, ON_OFF)] as const,
      );
    element?.omit(isVirtio ? 'nic-offloads' : 'no-effect', Object.keys(names));
    return [];
  });
  return properties(Object.fromEntries(settings));
}
