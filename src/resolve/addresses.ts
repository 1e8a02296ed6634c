import { find, findAll, type Element } from '../common/xml.js';
import { isBasicDomain } from '../domain/basic-domain.js';
import type { Implied } from '../domain/finding.js';
import { formatAddress, type PciAddress } from '../domain/pci/device.js';
import { inspectDomain, libvirtAssignments } from '../domain/read-domain.js';
import type { Resolution, Resolver } from './resolution.js';

function hex(value: number, digits: number): string {
  return `0x${value.toString(16).padStart(digits, '0')}`;
}

/** A malformed address stays, so that the reader refuses it. */
function isOpen({ attributes }: Element): boolean {
  const isZero = (name: string): boolean => Number(attributes.get(name) ?? 0) === 0;
  return attributes.get('type') !== 'pci' || ['domain', 'bus', 'slot'].every(isZero);
}

function writeAddress(device: Element, { bus, slot, function: number }: PciAddress): void {
  const given = find(device, 'address');
  if (given && !isOpen(given)) return;
  given?.remove();
  const address = device.addChild('address');
  const values = {
    type: 'pci',
    domain: hex(0, 4),
    bus: hex(bus, 2),
    slot: hex(slot, 2),
    function: hex(number, 1),
  };
  for (const [name, value] of Object.entries(values)) address.setAttribute(name, value);
}

/** A controller with the same index is an omitted expander bus, whose place the new bridge has taken. */
function declare(devices: Element, { name, attributes }: Implied, result: Resolution): Element {
  const isSame = (one: Element): boolean =>
    ['type', 'index'].every((key) => name === 'controller' && one.attributes.get(key) === attributes[key]);
  for (const expander of findAll(devices, 'controller').filter(isSame)) {
    expander.remove();
    result.changed(expander, 'removed the unused PCI expander bus');
  }
  const element = devices.addChild(name);
  for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, value);
  return element;
}

/**
 * Writes the PCI addresses and controllers that `virsh define` would add. After that, no device moves when another
 * one is dropped or edited. The domain is also no longer basic, so it gets libvirt's layout.
 */
export const pinAddresses: Resolver = (domain, result) => {
  const devices = find(domain, 'devices');
  // Other hypervisors assign other addresses.
  if (!devices || !['kvm', 'qemu'].includes(domain.attributes.get('type') ?? 'kvm')) return;
  const assignments = libvirtAssignments(domain);
  if (assignments.length === 0) return;
  // The assignment does not model an occupied expander bus, and that bus must stay refused.
  if (inspectDomain(domain).refusals.some(({ feature }) => feature === 'pci-expander')) return;
  if (isBasicDomain(domain))
    result.notice(
      devices,
      "the new file has libvirt's PCI layout; if Kemari has already run the guest from the input file, keep that file, or the guest's interface names can change",
    );
  for (const { element, implied, address } of assignments)
    writeAddress(implied ? declare(devices, implied, result) : element, address);
  const nics = assignments.filter(({ element, implied }) => element.name === 'interface' && !implied);
  const detail = nics.map(({ address }) => `interface at ${formatAddress(address)}`).join(', ');
  result.changed(devices, `wrote the PCI addresses that libvirt assigns${detail && ` (${detail})`}`);
};
