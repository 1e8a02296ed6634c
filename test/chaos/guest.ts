// The guest of a chaos run. It has a network filter, a TPM and a disk, so that its engine needs each helper process.
import { domainXml, writeDomain } from '../lab/kemari/domain.js';
import { createCommand } from '../lab/kemari/resource.js';
import {
  DATABASES,
  SYSTEM_IMAGE,
  SYSTEM_SIZE,
  type DiskMode,
  type ProtectedGuest,
} from '../scenarios/protected-guest.js';

export interface GuestKind {
  /** Selects the database guest with this disk mode. Otherwise the small guest gets a replicated disk. */
  readonly disk: DiskMode | undefined;
  /** The engine accesses a qcow2 image through the storage daemon, and a raw image directly. */
  readonly format: 'qcow2' | 'raw';
  /** Compare mode does not support a TPM. Its small guest has no disk. */
  readonly compare: boolean;
}

export const DEFAULT_GUEST: GuestKind = { disk: undefined, format: 'qcow2', compare: false };

export interface GuestOptions extends GuestKind {
  /** The size of the small guest's disk. */
  readonly disk_mib?: number;
  readonly memory_mib?: number;
  /** Changes the domain XML before the guest boots. */
  readonly edit?: (xml: string) => string;
}

/** The small guest's disk. */
export const IMAGE = DATABASES.replicated;

export const hasDisk = ({ disk, compare }: GuestKind): boolean => disk !== undefined || !compare;

const TPM = "<tpm model='tpm-crb'><backend type='emulator' version='2.0'/></tpm>";
const filter = (address: string) =>
  `<filterref filter='clean-traffic'><parameter name='IP' value='${address}'/></filterref>`;

/** A replicated disk starts empty on all hosts but the first. */
async function createImages({ lab }: ProtectedGuest, { disk, format, disk_mib = 1 }: GuestOptions) {
  const source = DATABASES[disk ?? 'replicated'];
  const blank = ['qemu-img', 'create', '-f', format, source, disk ? SYSTEM_SIZE : `${disk_mib}M`];
  const system = ['qemu-img', 'convert', '-f', 'raw', '-O', format, SYSTEM_IMAGE, source];
  const hosts = disk === 'shared' ? lab.machines.slice(0, 1) : lab.machines;
  await Promise.all(hosts.map((host, index) => lab.node(host).run(disk && index === 0 ? system : blank)));
  return { source, format, has_system: disk !== undefined };
}

/** Creates the resource, and returns when its guest is protected. */
export async function createGuest(guest: ProtectedGuest, options: GuestOptions): Promise<void> {
  const { lab, resource, address } = guest;
  const { disk, compare, memory_mib = disk ? 512 : 256 } = options;
  const xml = domainXml({ memory_mib, ...(hasDisk(options) && { disk: await createImages(guest, options) }) })
    .replace('</interface>', `${filter(address)}$&`)
    .replace('</devices>', compare ? '$&' : `${TPM}$&`);
  await writeDomain(lab, resource, options.edit?.(xml) ?? xml);
  const parameters = {
    ...(hasDisk(options) && { disk_mode: disk ?? 'replicated' }),
    // With flush=strict, every commit of the databases would force a checkpoint.
    ...(compare && { sync_mode: 'compare', flush: 'memory' }),
  };
  await lab.node('n1').run(createCommand(resource, parameters));
  await guest.protected();
}

/** Throws unless the guest's port on `node` has the rules of its filter. */
export async function assertFiltered({ lab, address }: ProtectedGuest, node: string): Promise<void> {
  const rules = await lab.node(node).run(['nft', 'list', 'ruleset', 'netdev']);
  if (!rules.includes(address)) throw new Error(`the guest's port on ${node} has no filter`);
}
