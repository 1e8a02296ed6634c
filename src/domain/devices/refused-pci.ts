// Refused PCI devices. They take their addresses as under libvirt, so that removing one moves no other device.
import type { ElementReader } from '../element-reader.js';
import { readPciDevice, type Connector, type PciDevice } from '../pci/device.js';
import type { RefusedFeature } from '../support/refused.js';

interface Kind {
  readonly feature: RefusedFeature;
  /** Returns undefined for a device on another bus. */
  readonly connector: (device: ElementReader) => Connector | undefined;
}

function virtioConnector(device: ElementReader): Connector {
  return device.attribute('model') === 'virtio-transitional' ? 'conventional' : 'express';
}

/** libvirt asks the host whether a PCI device is PCI Express, and assumes so if the host does not have it. */
function hostdevConnector(device: ElementReader): Connector | undefined {
  const type = device.attribute('type');
  const isPci =
    type === 'pci' || type === 'scsi_host' || (type === 'mdev' && device.attribute('model') === 'vfio-pci');
  return isPci && device.child('address')?.attribute('type') !== 'unassigned'
    ? virtioConnector(device)
    : undefined;
}

const KINDS = {
  filesystem: { feature: 'filesystem', connector: virtioConnector },
  hostdev: { feature: 'hostdev', connector: hostdevConnector },
  shmem: { feature: 'shmem', connector: () => 'conventional' },
  iommu: {
    feature: 'other-device',
    connector: (one) => (one.attribute('model') === 'virtio' ? 'root-bus' : undefined),
  },
  vsock: { feature: 'vsock', connector: virtioConnector },
  memory: {
    feature: 'memory-device',
    connector: (one) => (one.attribute('model')?.startsWith('virtio') ? 'express' : undefined),
  },
  crypto: { feature: 'other-device', connector: () => 'express' },
} satisfies Record<string, Kind>;

export function readRefusedDevices(
  devices: ElementReader,
  ...names: readonly (keyof typeof KINDS)[]
): PciDevice[] {
  return names.flatMap((name) =>
    devices.children(name).flatMap((device) => {
      const kind: Kind = KINDS[name];
      device.refuse(kind.feature);
      device.skipRest();
      const connector = kind.connector(device);
      return connector ? [{ ...readPciDevice(device, connector), isOmitted: true }] : [];
    }),
  );
}
