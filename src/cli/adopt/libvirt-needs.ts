// Checks that this node has the objects that a libvirt definition refers to. `virsh define` accepts a definition without them,
// and only `virsh start` fails. Kemari needs none of libvirt's objects, so a node that has run the guest may lack them.
import { existsSync } from 'node:fs';
import { attributeAt, descendants, findAll, parseXml, type Element } from '../../common/xml.js';
import { listLinks } from '../../host/links.js';
import { commandLine } from './step.js';
import { virsh } from './virsh.js';

function attributesOf(elements: readonly Element[], name: string): string[] {
  return [...new Set(elements.flatMap(({ attributes }) => attributes.get(name) ?? []))];
}

function succeeds(...args: readonly string[]): Promise<boolean> {
  return virsh(...args).then(
    () => true,
    () => false,
  );
}

/** The UUID and the usage of each secret. The table of `virsh secret-list` escapes some characters of a usage. */
async function listSecrets(): Promise<string[]> {
  const names: string[] = [];
  for (const [uuid] of (await virsh('secret-list')).matchAll(/(?<=^ *)[\da-f-]{36}/gm)) {
    const usages = findAll(parseXml(await virsh('secret-dumpxml', uuid)), 'usage');
    names.push(uuid, ...usages.flatMap(({ children }) => children.map(({ text }) => text)));
  }
  return names;
}

function pciPathOf({ attributes }: Element): string {
  const hex = (name: string, digits: number) =>
    Number(attributes.get(name) ?? 0)
      .toString(16)
      .padStart(digits, '0');
  return `/sys/bus/pci/devices/${hex('domain', 4)}:${hex('bus', 2)}:${hex('slot', 2)}.${hex('function', 1)}`;
}

/**
 * The files and devices without which libvirt does not start the domain. Pure.
 * Base images are left to the check of the backing chain, because a replica's image has no base.
 */
export function pathsNeededBy(domain: Element): string[] {
  const sources = [
    ...findAll(domain, 'devices/disk')
      .filter((disk) => attributeAt(disk, 'source', 'startupPolicy') !== 'optional')
      .flatMap((disk) => findAll(disk, 'source'))
      .flatMap((source) => [source, ...descendants(source, 'source')]),
    ...findAll(domain, 'devices/filesystem/source'),
  ];
  const programs = ['os/kernel', 'os/initrd', 'os/dtb', 'os/loader', 'os/acpi/table', 'devices/emulator'];
  const paths = [
    ...['file', 'dev', 'dir'].flatMap((name) => attributesOf(sources, name)),
    ...programs.flatMap((path) => findAll(domain, path)).map(({ text }) => text),
    ...attributesOf(findAll(domain, 'sysinfo/entry'), 'file'),
    ...['hostdev', 'interface']
      .flatMap((name) => findAll(domain, `devices/${name}/source/address`))
      .filter(({ attributes }) => attributes.has('function'))
      .map(pciPathOf),
  ];
  return [...new Set(paths)].filter((path) => path.startsWith('/'));
}

/** @returns each missing object, with its remedy. @throws AgentError if libvirt does not answer */
export async function missingInLibvirt(domain: Element): Promise<string[]> {
  const missing: string[] = [];
  const lacks = (what: string, remedy: string) => missing.push(`${what}, which this node lacks: ${remedy}`);
  for (const path of pathsNeededBy(domain))
    if (!existsSync(path)) lacks(path, 'restore it, or remove it from that definition');
  const sources = findAll(domain, 'devices/interface/source');
  for (const name of attributesOf(sources, 'network'))
    if (!(await virsh('net-list', '--name')).split('\n').some((row) => row.trim() === name))
      lacks(
        `the active network ${name}`,
        `define it if necessary, and run ${commandLine('virsh', 'net-start', name)}`,
      );
  const bridged = sources.filter(({ attributes }) => !attributes.has('network'));
  for (const name of attributesOf(bridged, 'bridge'))
    if (!(await listLinks()).some((link) => link.name === name)) lacks(`the bridge ${name}`, 'create it');
  for (const name of attributesOf(findAll(domain, 'devices/interface/filterref'), 'filter'))
    if (!(await succeeds('nwfilter-dumpxml', '--nwfilter', name)))
      lacks(`the network filter ${name}`, 'define it with virsh nwfilter-define');
  for (const { attributes } of descendants(domain, 'source')) {
    const [pool, volume] = [attributes.get('pool'), attributes.get('volume') ?? ''];
    // A pool does not list an image that adopt has created until its next refresh.
    if (pool !== undefined && !(await succeeds('vol-path', '--pool', pool, '--vol', volume)))
      lacks(
        `the volume ${volume} of the pool ${pool}`,
        `define and start the pool if necessary, and run ${commandLine('virsh', 'pool-refresh', pool)}`,
      );
  }
  const secrets = descendants(domain, 'secret');
  const uuids = attributesOf(secrets, 'uuid').map((uuid) => uuid.toLowerCase());
  for (const name of [...uuids, ...attributesOf(secrets, 'usage')])
    if (!(await listSecrets()).includes(name))
      lacks(`the libvirt secret ${name}`, 'create it with virsh secret-define and virsh secret-set-value');
  return missing;
}
