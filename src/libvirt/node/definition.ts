// Converts a domain XML file to the form in which libvirt prints it. Pure.
import { attributeAt, find, findAll, type Element, type XmlDocument } from '../../common/xml.js';
import { ElementReader } from '../../domain/element-reader.js';
import { noFindings } from '../../domain/finding.js';
import { isXenDomain } from '../../domain/platform.js';
import { parseDomain } from '../../domain/read-domain.js';
import { sizeMib } from '../../domain/values.js';
import type { ChangedMedia } from '../../state/changed-media.js';
import type { RunningMachine } from '../../state/running-definition.js';
import type { Domain, Drive } from '../domain.js';

export type Identity = Pick<Domain, 'name' | 'uuid' | 'title' | 'description'>;
export type Definition = Pick<
  Domain,
  'xml' | 'is_xen' | 'machine_type' | 'memory_kib' | 'vcpus' | 'drives' | 'interfaces'
>;

/** What only a running guest has. */
export interface LiveSettings {
  readonly id: number;
  /** Overrides the file, because a guest keeps its hardware when it moves to a node with another file. */
  readonly machine: RunningMachine;
  /** The image in each CD-ROM drive, by target name. */
  readonly media: Readonly<Record<string, string | null>>;
  readonly vnc: { readonly address: string; readonly port: number } | undefined;
}

/** @returns undefined if the file has no valid UUID @throws AgentError bad-config */
export function readIdentity(xml: string): Identity | undefined {
  const { root } = parseDomain(xml, 'the domain XML');
  const textOf = (name: string) => find(root, name)?.text ?? '';
  const digits = textOf('uuid').toLowerCase().replaceAll('-', '');
  if (root.name !== 'domain' || !/^[\da-f]{32}$/.test(digits)) return undefined;
  const uuid = digits.replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-');
  return { name: textOf('name'), uuid, title: textOf('title'), description: textOf('description') };
}

function childOf(parent: Element, name: string, after?: string): Element {
  return find(parent, name) ?? parent.addChild(name, after);
}

function setAttributes(element: Element, values: Readonly<Record<string, string | number>>): void {
  for (const [name, value] of Object.entries(values)) element.setAttribute(name, String(value));
}

/** Clients assume KiB and ignore the unit. Kemari has no balloon, so both sizes are equal. */
function setMemory(root: Element, live: LiveSettings | undefined): number {
  const memory = childOf(root, 'memory');
  const reader = new ElementReader(memory, noFindings());
  const kib = (live?.machine.memory_mib ?? sizeMib(reader, [0, 2 ** 32]) ?? 0) * 1024;
  for (const element of [memory, childOf(root, 'currentMemory', 'memory')]) {
    element.setAttribute('unit', 'KiB');
    element.setText(String(kib));
  }
  return kib;
}

function setVcpus(root: Element, live: LiveSettings | undefined): number {
  const element = childOf(root, 'vcpu', 'currentMemory');
  if (!live) {
    if (element.text === '') element.setText('1');
    return Number.parseInt(element.attributes.get('current') ?? element.text, 10) || 1;
  }
  const { vcpus, max_vcpus, topology } = live.machine;
  element.setText(String(max_vcpus ?? vcpus));
  if (max_vcpus === undefined || max_vcpus === null) element.removeAttribute('current');
  else element.setAttribute('current', String(vcpus));
  const written = find(root, 'cpu/topology');
  if (written && topology) setAttributes(written, topology);
  else written?.remove();
  return vcpus;
}

function setInterfaces(root: Element, { machine }: LiveSettings): Definition['interfaces'] {
  return findAll(root, 'devices/interface').flatMap((element, index) => {
    const nic = machine.interfaces[index];
    if (!nic) return [];
    childOf(element, 'mac').setAttribute('address', nic.mac);
    childOf(element, 'model').setAttribute('type', nic.model);
    childOf(element, 'target', 'source').setAttribute('dev', nic.tap);
    return [{ name: nic.tap, is_tap: element.attributes.get('type') !== 'direct' }];
  });
}

/** Shows the listener that QEMU has, which is VNC even if the file asks for SPICE. */
function setDisplay(root: Element, { vnc }: LiveSettings): void {
  const written = findAll(root, 'devices/graphics');
  for (const element of written) element.remove();
  if (!vnc) return;
  const graphics = childOf(root, 'devices').addChild('graphics');
  const hasFixedPort = written.some(({ attributes }) => attributes.get('autoport') === 'no');
  const autoport = hasFixedPort ? 'no' : 'yes';
  setAttributes(graphics, { type: 'vnc', port: vnc.port, autoport, listen: vnc.address });
  if (written.some(({ attributes }) => attributes.has('passwd'))) graphics.setAttribute('passwd', '');
  setAttributes(graphics.addChild('listen'), { type: 'address', address: vnc.address });
}

/**
 * An empty password closes the display of a VM that is made from the dump, whereas a missing one would open it.
 * The reader accepts no other secret. A `<secret>` element holds only a UUID or a usage name.
 */
function removeSecrets(element: Element): void {
  if (element.attributes.has('passwd')) element.setAttribute('passwd', '');
  for (const child of element.children) {
    if (child.name === 'cookies') child.remove();
    else removeSecrets(child);
  }
}

function driveOf(disk: Element): Drive {
  const source = find(disk, 'source')?.attributes;
  return { name: attributeAt(disk, 'target', 'dev') ?? '', path: source?.get('file') ?? source?.get('dev') };
}

/** Shows the media that `kemari media` has changed. It does not edit the file. */
function setMedia(root: Element, changed: ChangedMedia, live: LiveSettings | undefined): void {
  for (const disk of findAll(root, 'devices/disk')) {
    const { name, path = '' } = driveOf(disk);
    const entry = changed[name];
    const medium = live ? live.media[name] : entry?.replaces === path ? entry.medium : undefined;
    if (medium === undefined || (medium ?? '') === path) continue;
    for (const child of ['source', 'backingStore']) find(disk, child)?.remove();
    find(disk, 'driver')?.setAttribute('type', 'raw');
    disk.setAttribute('type', 'file');
    if (medium !== null) disk.addChild('source', 'driver').setAttribute('file', medium);
  }
}

/** A comment may hold an old password. Scripts expect libvirt's single quotes. */
function serialize(document: XmlDocument): string {
  const markup = /<!\[CDATA\[.*?\]\]>|\s*<!--.*?-->|<\?xml.*?\?>|<[^>]*>/gs;
  const requote = (_: string, value: string) => `='${value.replaceAll("'", '&apos;')}'`;
  const convert = (found: string) =>
    found.startsWith('<![') ? found : /^\s*<[!?]/.test(found) ? '' : found.replace(/="([^"]*)"/g, requote);
  return document.toString().replace(markup, convert).trimStart();
}

/** @throws AgentError bad-config */
export function renderDefinition(
  xml: string,
  identity: Identity,
  changed: ChangedMedia,
  live?: LiveSettings,
): Definition {
  const document = parseDomain(xml, 'the domain XML');
  const { root } = document;
  removeSecrets(root);
  childOf(root, 'name').setText(identity.name);
  childOf(root, 'uuid').setText(identity.uuid);
  childOf(root, 'title', 'uuid').setText(identity.title);
  childOf(root, 'description', 'title').setText(identity.description);
  const [memory_kib, vcpus] = [setMemory(root, live), setVcpus(root, live)];
  root.removeAttribute('id');
  if (live) {
    root.setAttribute('id', String(live.id));
    find(root, 'os/type')?.setAttribute('machine', live.machine.type);
    setDisplay(root, live);
  }
  setMedia(root, changed, live);
  const drives = findAll(document.root, 'devices/disk').map(driveOf);
  const interfaces = live ? setInterfaces(root, live) : [];
  const machine_type = attributeAt(document.root, 'os/type', 'machine');
  return {
    xml: serialize(document),
    is_xen: isXenDomain(root),
    machine_type,
    memory_kib,
    vcpus,
    drives,
    interfaces,
  };
}
