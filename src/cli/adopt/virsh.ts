// Queries this node's libvirt daemon, and builds the virsh commands of a plan.
import { existsSync } from 'node:fs';
import { AgentError, messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { find } from '../../common/xml.js';
import { parseDomain } from '../../domain/read-domain.js';
import { findDefinedDomain } from '../../host/libvirt.js';
import { tool } from '../../pacemaker/tools.js';
import type { LibvirtDomain } from './report.js';

/** The default URI may lead to Kemari's own libvirt server. */
export const VIRSH = ['virsh', '-c', 'qemu:///system'] as const;

export interface DomainId {
  readonly name: string;
  readonly uuid: string;
}

/** Reads a dump of libvirt. Pure. */
export function idOfDomain(xml: string): DomainId {
  const { root } = parseDomain(xml, "libvirt's definition");
  return { name: find(root, 'name')?.text ?? '', uuid: find(root, 'uuid')?.text ?? '' };
}

/** virsh takes a number for the id of a running domain, and a leading hyphen for an option. Pure. */
export function referenceTo({ name, uuid }: DomainId): string {
  return /^[A-Za-z_]/.test(name) ? name : uuid;
}

/** @throws AgentError unavailable */
export function virsh(...args: readonly string[]): Promise<string> {
  return tool('env', ['LC_ALL=C', ...VIRSH, '--quiet', ...args], limits.cib_bytes, limits.action_ms).catch(
    (error: unknown) => {
      const cause = messageOf(error).replace(/^env failed: |; Command failed.*/gs, '');
      const message = `virsh ${args[0] ?? ''} failed: check that libvirt is installed and running (${cause})`;
      throw new AgentError('unavailable', message, { cause: error });
    },
  );
}

async function listUuids(...filters: readonly string[]): Promise<string[]> {
  return (await virsh('list', '--all', '--uuid', ...filters)).split(/\s+/).filter((uuid) => uuid !== '');
}

async function uuidOf(name: string): Promise<string | undefined> {
  const rows = (await virsh('list', '--all', '--uuid', '--name')).split('\n');
  return rows.map((row) => /^(\S+) +(.*?) *$/.exec(row)).find((row) => row?.[2] === name)?.[1];
}

/** @returns undefined if libvirt has no domain of exactly this name. @throws AgentError unavailable */
export async function dumpDomain(name: string): Promise<string | undefined> {
  const uuid = await uuidOf(name);
  if (uuid === undefined) return undefined;
  return `${(await virsh('dumpxml', '--inactive', '--security-info', uuid)).trim()}\n`;
}

/** The running guest, with its hot-plugged devices. @throws AgentError unavailable */
export function dumpRunningDomain({ uuid }: DomainId): Promise<string> {
  return virsh('dumpxml', uuid);
}

const ATTACHMENTS = ['managed-save', 'snapshot', 'checkpoint'] as const;

/**
 * Looks the domain up by its UUID. A node needs no libvirt, unless libvirt's files show that it has the domain.
 * @throws AgentError unavailable, or refused if another domain has its name
 */
export async function readDomainState(id: DomainId): Promise<LibvirtDomain | null> {
  const uuids = await listUuids().catch(async (error: unknown): Promise<string[]> => {
    if (existsSync(`/run/libvirt/qemu/${id.name}.pid`) || (await findDefinedDomain('/', id))) throw error;
    return [];
  });
  if (!uuids.includes(id.uuid)) {
    // XML without a UUID gives the same VM another one on each node.
    const namesake = uuids.length > 0 ? await uuidOf(id.name) : undefined;
    if (namesake === undefined) return null;
    throw new AgentError(
      'refused',
      `libvirt has a domain ${id.name} with another UUID, and could start a second copy: when it is shut off, run virsh undefine --keep-nvram --keep-tpm ${namesake}, or rename it with virsh domrename`,
    );
  }
  const [info, lists] = await Promise.all([
    virsh('dominfo', id.uuid),
    Promise.all(ATTACHMENTS.map((kind) => listUuids(`--with-${kind}`))),
  ]);
  const field = (name: string) => new RegExp(`^${name}: *(.*)$`, 'm').exec(info)?.[1] ?? '';
  return {
    name: field('Name'),
    state: field('State'),
    is_persistent: field('Persistent') === 'yes',
    autostarts: field('Autostart') === 'enable',
    attachments: ATTACHMENTS.filter((_, index) => lists[index]?.includes(id.uuid)),
  };
}
