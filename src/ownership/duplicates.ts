// Finds what two domains have in common and must not share.
import { dirname } from 'node:path';
import type { Finding } from '../domain/finding.js';
import type { Vm } from '../domain/vm.js';
import { resolvePath } from '../host/mounts.js';
import { vmResources } from '../pacemaker/resources.js';
import { isWildcard } from '../pacemaker/sync-address.js';
import { cib } from '../pacemaker/tools.js';
import type { Element } from '../common/xml.js';
import { collide, disksOfDomain, keyDisks, type KeyedDisk } from './disk-keys.js';
import { readDomainOf, type ResourceDomain } from './domains.js';

export interface Duplicate {
  readonly kind: string;
  readonly value: string;
  readonly effect: string;
}

type DuplicateWarning = Finding & Pick<Duplicate, 'kind'>;

interface KeyedVm {
  readonly vm: Vm;
  readonly disks: readonly KeyedDisk[];
}

type Exclusive = readonly [
  kind: string,
  valuesOf: (vm: Vm) => readonly (string | undefined)[],
  effect: string,
];

const EXCLUSIVE: readonly Exclusive[] = [
  ['name', ({ name }) => [name], 'management tools confuse the two'],
  ['UUID', ({ uuid }) => [uuid.toLowerCase()], 'virsh and kemari restore confuse the two'],
  [
    'MAC address',
    ({ interfaces }) => interfaces.map(({ mac }) => mac.toLowerCase()),
    'both lose packets on a common network',
  ],
  ['TAP device', ({ interfaces }) => interfaces.map(({ tap }) => tap), 'only one can start on a node'],
  [
    'passthrough interface',
    ({ interfaces }) =>
      interfaces.map(({ port }) => (port?.macvtap?.mode === 'passthrough' ? port.macvtap.device : undefined)),
    'only one can use it on a node',
  ],
  [
    'Open vSwitch interface ID',
    ({ interfaces }) => interfaces.map(({ port }) => port?.openvswitch?.interface_id),
    'the controller confuses their ports',
  ],
  ['guest agent socket', ({ guest_agent }) => [guest_agent?.socket], 'commands can reach the wrong guest'],
  [
    'console log',
    ({ console_log }) => [console_log?.startsWith('/dev/') ? undefined : console_log],
    'their output is mixed',
  ],
];

/** The values are those of `own`. Pure. */
export function duplicatesOf(own: KeyedVm, other: KeyedVm): Duplicate[] {
  const disks = own.disks.filter((disk) => other.disks.some((theirs) => collide(disk, theirs)));
  const found = disks.map(({ name }) => ({ kind: 'disk', value: name, effect: 'only one can boot' }));
  for (const [kind, valuesOf, effect] of EXCLUSIVE)
    for (const value of valuesOf(own.vm))
      if (value !== undefined && valuesOf(other.vm).includes(value)) found.push({ kind, value, effect });
  const [ours, theirs] = [own.vm.vnc, other.vm.vnc];
  if (ours?.port === undefined || ours.port !== theirs?.port) return found;
  if (ours.address === theirs.address || isWildcard(ours.address) || isWildcard(theirs.address))
    found.push({ kind: 'VNC port', value: String(ours.port), effect: 'only one has a display on a node' });
  return found;
}

export function describeDuplicate({ kind, value, effect }: Duplicate, other: string): string {
  return `the VM ${other} also has the ${kind} ${value}, so ${effect}`;
}

const keyVm = async (vm: Vm): Promise<KeyedVm> => ({ vm, disks: await keyDisks(disksOfDomain(vm), '') });

/** The VMs whose domain XML is on this node, in CIB order. */
export async function readClusterDomains(cluster: Element): Promise<(ResourceDomain & KeyedVm)[]> {
  const domains = [];
  for (const resource of vmResources(cluster)) {
    const domain = await readDomainOf(resource);
    if (domain) domains.push({ ...domain, ...(await keyVm(domain.vm)) });
  }
  return domains;
}

/**
 * Compares a domain with the cluster's VMs. Finds nothing on a host without a running cluster.
 * @param text the XML to which the line numbers refer
 */
export async function warnOfDuplicates(vm: Vm, path: string, text: string): Promise<DuplicateWarning[]> {
  const others = await cib().then(readClusterDomains, () => []);
  if (others.length === 0) return [];
  const [own, file, lines] = [await keyVm(vm), await resolvePath(path), text.toLowerCase().split('\n')];
  const warnings: DuplicateWarning[] = [];
  for (const other of others) {
    const config = await resolvePath(other.config);
    const isDraft =
      other.vm.name === vm.name && other.vm.uuid === vm.uuid && dirname(config) !== dirname(file);
    if (config === file || isDraft) continue;
    for (const duplicate of duplicatesOf(own, other))
      warnings.push({
        kind: duplicate.kind,
        line:
          Math.max(
            lines.findIndex((line) => line.includes(duplicate.value.toLowerCase())),
            0,
          ) + 1,
        text: `${describeDuplicate(duplicate, other.resource)}: give this VM its own ${duplicate.kind}`,
      });
  }
  return warnings;
}
