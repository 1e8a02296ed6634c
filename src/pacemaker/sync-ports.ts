// Chooses the port of a VM that has no sync_port, and describes its reservation in the CIB. Pure.
//
// The reservation is a meta attribute of the primitive. It survives reboots and is deleted with the resource.
// Unlike a parameter, it is not part of the operation digest, so writing it does not restart the resource.
import { isIP } from 'node:net';
import { descendants, type Element } from '../common/xml.js';
import { attributesOfNodes } from './cib.js';
import { FIRST_SYNC_PORT, LAST_SYNC_PORT, parameters } from './parameters.js';
import { readResourceSettings } from './resource-settings.js';
import { idOf, pairsOf, vmResources, type VmResource } from './resources.js';
import { SYNC_ADDRESS_ATTRIBUTE, parseSyncAddress, type SyncAddress } from './sync-address.js';

export const PORT_RESERVATION = 'kemari-sync-port';

/** Returns undefined unless the text is a port number. */
export function parsePort(text: string | undefined): number | undefined {
  const parsed = parameters.sync_port.kind.parse(text ?? '');
  return 'value' in parsed ? parsed.value : undefined;
}

export function reservationOf({ primitive }: VmResource): string | undefined {
  return pairsOf(primitive, 'meta_attributes').get(PORT_RESERVATION);
}

/** Whether the VM uses an automatic port that the CIB does not record. */
export function lacksReservation(cib: Element, vm: VmResource): boolean {
  if (
    vm.parameters.get('sync_port') ||
    readResourceSettings(cib, vm.id)?.meta(PORT_RESERVATION) !== undefined
  )
    return false;
  const addresses = configuredAddresses(cib, vm);
  return !addresses?.length || addresses.some(({ port }) => port === undefined);
}

/** Returns the lowest port of the range that is not busy and belongs to no other VM, or undefined if none is left. */
export function freeSyncPort(cib: Element, resource: string, busy: readonly number[]): number | undefined {
  const vms = vmResources(cib).map((vm) => ({ ...vm, addresses: configuredAddresses(cib, vm) }));
  const position = vms.findIndex(({ id }) => id === resource);
  const own = vms[position]?.addresses;
  const taken = new Set<number | undefined>(busy);
  for (const [index, vm] of vms.entries()) {
    if (index === position || areDisjoint(own, vm.addresses)) continue;
    // Release 0.1.0 requires configured addresses, and uses the first port without reserving it.
    // If two VMs could date from that release, the one that was created first keeps the port.
    const mayUseFirst = vm.addresses !== undefined && (own === undefined || index < position);
    const common =
      parsePort(vm.parameters.get('sync_port')) ??
      parsePort(reservationOf(vm)) ??
      (mayUseFirst ? FIRST_SYNC_PORT : undefined);
    if (!vm.addresses?.length) taken.add(common);
    for (const { port } of vm.addresses ?? []) taken.add(port ?? common);
  }
  for (let port = FIRST_SYNC_PORT; port <= LAST_SYNC_PORT; port += 1) if (!taken.has(port)) return port;
  return undefined;
}

/** Undefined if the VM uses a Corosync link. Empty if its addresses cannot be read from the CIB. */
type ConfiguredAddresses = readonly SyncAddress[] | undefined;

function configuredAddresses(cib: Element, vm: VmResource): ConfiguredAddresses {
  const parsed = parameters.sync_address.kind.parse(vm.parameters.get('sync_address') ?? '');
  if ('value' in parsed && parsed.value) return [...parsed.value.values()];
  if (vm.parameters.get('migration_network_suffix')) return [];
  const attributes = [...attributesOfNodes(cib, SYNC_ADDRESS_ATTRIBUTE).values()];
  return attributes.length > 0 ? attributes.flatMap((text) => parseSyncAddress(text) ?? []) : undefined;
}

/** VMs can share a port if they have no address in common. A host name could resolve to any address. */
function areDisjoint(a: ConfiguredAddresses, b: ConfiguredAddresses): boolean {
  if (!a?.length || !b?.length || [...a, ...b].some(({ address }) => isIP(address) === 0)) return false;
  return a.every((one) => b.every((other) => one.address !== other.address));
}

/**
 * Builds a compare-and-set update for `cibadmin --modify`. The XPath matches only if the VM still has no reservation and no other
 * VM has reserved the port since `cib` was read. All nodes apply CIB updates in the same order, so exactly one writer wins a race.
 */
export function reservationUpdate(
  cib: Element,
  { id, primitive }: VmResource,
  port: number,
): { readonly xpath: string; readonly xml: string } {
  const holders = descendants(cib, 'nvpair').filter(
    ({ attributes }) => attributes.get('name') === PORT_RESERVATION && attributes.get('value') === `${port}`,
  );
  // CIB ids are XML names, so they need no escaping.
  const reservation = `nvpair[@name='${PORT_RESERVATION}']`;
  const xpath =
    `//primitive[@id='${id}'][not(meta_attributes/${reservation})]` +
    `[count(//${reservation}[@value='${port}'])=${holders.length}]`;
  const pair = `<nvpair id="${id}-${PORT_RESERVATION}" name="${PORT_RESERVATION}" value="${port}"/>`;
  // `pcs resource meta` edits only the first set, so use an existing one if it applies unconditionally.
  const set = primitive.children.find(
    (one) => one.name === 'meta_attributes' && idOf(one) !== '' && descendants(one, 'rule').length === 0,
  );
  // crm_resource adds a second set unless the first has this id.
  const usual = `${id}-meta_attributes`;
  const isTaken = descendants(cib, 'meta_attributes').some((one) => idOf(one) === usual);
  const setId = set ? idOf(set) : isTaken ? `${id}-kemari-meta` : usual;
  return {
    xpath,
    xml: `<primitive id="${id}"><meta_attributes id="${setId}">${pair}</meta_attributes></primitive>`,
  };
}
