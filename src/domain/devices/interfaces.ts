import type { ElementReader } from '../element-reader.js';
import { bridgeAdvice } from '../network-name.js';
import { readPciDevice, VIRTIO_MODELS, type PciDevice } from '../pci/device.js';
import type { Unplaced } from '../pci/layout.js';
import type { Platform } from '../platform.js';
import { MACVTAP_MODES, type Port } from '../port.js';
import { matching, refuseDuplicates, requiredNumber } from '../values.js';
import { NIC_MODELS, type NetworkInterface } from '../vm.js';
import { readOffloads } from './offloads.js';
import { readPort } from './port.js';

const INTERFACES_MAX = 8;
const MTU_RANGE = [68, 65_521] as const;
const MAC_EXAMPLE = '52:54:00:6b:00:01';

/** libvirt passes a model that it does not know to QEMU, which has these names for the supported devices. */
const QEMU_NAMES = new Map([
  ['virtio-net', 'virtio'],
  ['virtio-net-pci', 'virtio'],
  ['virtio-net-pci-transitional', 'virtio-transitional'],
  ['virtio-net-pci-non-transitional', 'virtio-non-transitional'],
  ['e1000-82540em', 'e1000'],
]);
/** The models that libvirt knows as conventional PCI devices. It gives any other model a PCI Express slot. */
const CONVENTIONAL_MODELS =
  /^(virtio-transitional|e1000|rtl8139|netfront|vlance|vmxnet[23]?|am79c97(0a|3)|8254(0em|5em|3gc))$/;

/** IFNAMSIZ is 16 bytes including the terminator. */
function interfaceName(element: ElementReader, name: string | undefined): string | undefined {
  return matching(
    element,
    name,
    /^[A-Za-z0-9][\w.-]{0,14}$/,
    'the name of a network interface of at most 15 characters',
  );
}

function readMac(element: ElementReader): string | undefined {
  const mac = element.child('mac');
  if (!mac) element.refuseMissing('missing-mac', '<mac>');
  const unicast = /^[0-9a-f][02468ace](:[0-9a-f]{2}){5}$/i;
  return (
    mac &&
    matching(
      mac,
      mac.required('address', MAC_EXAMPLE),
      unicast,
      `a unicast MAC address such as ${MAC_EXAMPLE}`,
    )?.toLowerCase()
  );
}

function readBridgeName(element: ElementReader, bridgeOption: string): string | undefined {
  const type = element.required('type', 'bridge') ?? 'bridge';
  // A live dump names the bridge of a libvirt network.
  if (type === 'bridge' || (type === 'network' && element.child('source')?.attribute('bridge'))) {
    const source = element.requiredChild('source', "<source bridge='br0'/>");
    if (type === 'network') source?.adapt('network-bridge', ['network', 'bridge']);
    return source && interfaceName(source, source.required('bridge', 'br0'));
  }
  if (type === 'hostdev') {
    element.refuse('hostdev', ['type']);
    element.skipRest();
  } else element.refuseNetwork(type === 'network' ? 'libvirt-network' : 'interface-type', bridgeOption);
  element.child('source')?.skipRest();
  return undefined;
}

function readMacvtap(element: ElementReader, bridgeOption: string): Port['macvtap'] {
  const source = element.requiredChild('source', "<source dev='eth0' mode='bridge'/>");
  if (!source) return undefined;
  const device = interfaceName(source, source.required('dev', 'eth0')) ?? '';
  source.adapt('macvtap', ['dev'], `to use a bridge, run ${bridgeAdvice(bridgeOption)}`);
  return { device, mode: source.choice('mode', MACVTAP_MODES) ?? 'vepa' };
}

function readTap(target: ElementReader | undefined): string | undefined {
  const name = target && interfaceName(target, target.required('dev', 'vm1-net'));
  // libvirt generates these names, and also ignores them in its input.
  return /^(vnet|macvtap)\d+$/.test(name ?? '') ? undefined : name;
}

function readModel(
  element: ElementReader,
  { hardwareVersion }: Platform,
): { model: NetworkInterface['model']; pci: PciDevice } {
  const child = element.child('model');
  // rtl8139 is libvirt's default.
  const given = child?.required('type', 'virtio')?.toLowerCase() ?? 'rtl8139';
  const name = QEMU_NAMES.get(given) ?? given;
  const isConventional = CONVENTIONAL_MODELS.test(given) || (given === 'pcnet' && hardwareVersion < 3);
  const virtio = VIRTIO_MODELS.find((one) => one === name);
  const isExpress = !isConventional || (!virtio && element.attribute('type') === 'hostdev');
  const pci = readPciDevice(element, isExpress ? 'express' : 'conventional');
  if (virtio) return { model: 'virtio', pci: { ...pci, virtio } };
  const model = NIC_MODELS.find((one) => one === name);
  if (!model) child?.refuse('nic-model', ['type']);
  return { model: model ?? 'e1000', pci };
}

function readInterface(
  element: ElementReader,
  index: number,
  platform: Platform,
): Unplaced<NetworkInterface> {
  const { model, pci } = readModel(element, platform);
  // The other contents of <driver> only tune the host.
  const driver = element.child('driver');
  if (Number(driver?.attribute('queues') ?? 1) > 1) driver?.adapt('nic-queues', ['queues']);
  const offloads = readOffloads(driver, model === 'virtio', platform);
  const mtu = requiredNumber(element.child('mtu'), 'size', MTU_RANGE, 1500);
  const link = element.child('link');
  if (link?.choice('state', ['up', 'down']) === 'down') link.refuse('link-down', ['state']);
  const bridgeOption = platform.bridgeOptions[index] ?? 'NAME';
  const isMacvtap = element.attribute('type') === 'direct';
  const port = readPort(element, isMacvtap ? readMacvtap(element, bridgeOption) : undefined);
  // QEMU 7.2 empties the VLAN filter when it loads a checkpoint. The engine bypasses the filter of earlier hardware versions.
  const hasNoVlanFilter = model === 'virtio' && platform.hardwareVersion >= 3;
  const properties = { ...offloads, ...(hasNoVlanFilter && { ctrl_vlan: 'off' }) };
  return {
    pci,
    value: {
      mac: readMac(element) ?? '',
      ...(!isMacvtap && { bridge: readBridgeName(element, bridgeOption) ?? '' }),
      model,
      tap: readTap(element.child('target')),
      ...(mtu !== undefined && { mtu }),
      ...(port && { port }),
      ...(Object.keys(properties).length > 0 && { properties }),
    },
  };
}

export function readInterfaces(devices: ElementReader, platform: Platform): Unplaced<NetworkInterface>[] {
  const interfaces = devices
    .children('interface')
    .map((element, index) => ({ element, ...readInterface(element, index, platform) }));
  if (interfaces.length < 1 || interfaces.length > INTERFACES_MAX)
    devices.invalid(`has ${interfaces.length} interfaces: a VM has 1 to ${INTERFACES_MAX}`);
  refuseDuplicates(interfaces, ({ value: { mac } }) => mac && `MAC address ${mac}`);
  refuseDuplicates(interfaces, ({ value: { tap } }) => tap && `target ${tap}`);
  return interfaces;
}
