import { randomBytes, randomUUID } from 'node:crypto';
import { find, findAll } from '../common/xml.js';
import type { Resolver } from './resolution.js';

/** Adds a missing UUID. Like libvirt, it prefers the one in the SMBIOS system table. */
export const resolveUuid: Resolver = (domain, result) => {
  const existing = find(domain, 'uuid');
  if (existing && existing.text !== '') return;
  const smbios = findAll(domain, 'sysinfo/system/entry').find(
    (entry) => entry.attributes.get('name') === 'uuid',
  );
  const uuid = smbios?.text ?? randomUUID();
  const element = existing ?? domain.addChild('uuid', 'name');
  element.setText(uuid);
  result.changed(element, smbios ? `copied UUID ${uuid} from <sysinfo>` : `generated UUID ${uuid}`);
};

/** An address from QEMU's range. */
export function randomMacAddress(): string {
  return `52:54:00${randomBytes(3).toString('hex').replace(/../g, ':$&')}`;
}

/** Adds missing MAC addresses. */
export const resolveMacAddresses: Resolver = (domain, result) => {
  for (const nic of findAll(domain, 'devices/interface')) {
    const mac = find(nic, 'mac') ?? nic.addChild('mac');
    if (mac.attributes.has('address')) continue;
    const address = randomMacAddress();
    mac.setAttribute('address', address);
    result.changed(mac, `generated MAC address ${address}`);
  }
};
