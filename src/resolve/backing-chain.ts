// libvirt opens the base images that <backingStore> names. The engine opens those that the image headers name, unless a base
// needs a secret or a login, which only the XML can provide.
import { quote } from '../common/error.js';
import { printable } from '../common/printable.js';
import { shellWord } from '../common/shell-word.js';
import { attributeAt, find, findAll, type Element } from '../common/xml.js';
import type { Finding } from '../domain/finding.js';
import type { BaseImage } from '../host/images.js';
import type { HostProbes } from '../host/probes.js';

/** The base images of one qcow2 image. */
export interface Chain {
  readonly disk: Element;
  /** From the headers, or from the XML if the image cannot be read or differs. */
  readonly bases: readonly string[];
  /** The message for a base that the headers name and that this host lacks. */
  readonly missing?: string;
  readonly difference?: Finding;
  /** The headers name the same chain as the XML. */
  readonly isConfirmed: boolean;
}

function pathOf(element: Element): string | undefined {
  return attributeAt(element, 'source', 'file') ?? attributeAt(element, 'source', 'dev');
}

/** The nested <backingStore> elements. One without a source ends the chain; otherwise libvirt reads the next header. */
function storesOf(parent: Element): Element[] {
  const store = find(parent, 'backingStore');
  return store ? [store, ...storesOf(store)] : [];
}

/** Whether the engine follows the XML for a chain with this base. See also `needsXml` in domain/devices/disk-backend.ts. */
function isFollowed(store: Element): boolean {
  const protocol = attributeAt(store, 'source', 'protocol');
  const encryption = find(store, 'encryption') ?? find(store, 'source/encryption');
  return protocol === 'rbd' || protocol === 'iscsi' || encryption !== undefined;
}

async function isSame(store: Element, base: BaseImage | undefined, host: HostProbes): Promise<boolean> {
  const hasSource = find(store, 'source') !== undefined;
  if (!hasSource || !base) return !hasSource && !base;
  const [path, format] = [pathOf(store), attributeAt(store, 'format', 'type')];
  if (format !== undefined && base.format !== undefined && format !== base.format) return false;
  // A network source or a pool volume has no path to compare.
  return path === undefined || (await host.resolvePath(path)) === (await host.resolvePath(base.path));
}

function differenceOf(store: Element, image: string, base: BaseImage | undefined): Finding {
  const [path, format] = [pathOf(store), attributeAt(store, 'format', 'type') ?? 'raw'];
  const named = find(store, 'source') ? `the ${format} base ${quote(path ?? 'image')}` : 'no base';
  const actual = base ? `${quote(base.path)} (${base.format ?? 'no format'})` : 'none';
  const target = find(store, 'source') ? [path ?? 'BASE', '-F', format] : [''];
  const command = ['qemu-img', 'rebase', '-u', '-f', 'qcow2', '-b', ...target, image]
    .map(shellWord)
    .join(' ');
  const text = `<backingStore> names ${named}, but the header of ${quote(image)} names ${actual}, and Kemari follows the header; remove <backingStore> if the header is right, or shut the guest down and run: ${command}`;
  return { line: store.line, text: printable(text) };
}

async function inspectChain(disk: Element, image: string, host: HostProbes): Promise<Chain> {
  const stores = storesOf(disk);
  const declared = { disk, bases: stores.flatMap((store) => pathOf(store) ?? []), isConfirmed: false };
  const actual = stores.some(isFollowed) ? undefined : await host.baseImages(image);
  if (!actual) return declared;
  for (const [depth, store] of stores.entries()) {
    const parent = actual[depth - 1];
    if (parent?.state === 'missing' || parent?.state === 'unknown') break;
    if (!(await isSame(store, actual[depth], host)))
      return { ...declared, difference: differenceOf(store, parent?.path ?? image, actual[depth]) };
  }
  const lost = actual.find(({ state }) => state === 'missing');
  return {
    disk,
    bases: actual.map(({ path }) => path),
    isConfirmed: actual.every(({ state }) => state === 'present'),
    ...(lost && {
      missing: printable(`the base image ${lost.path} of ${image} does not exist: copy it to this host`),
    }),
  };
}

/** Reads the image headers. The start action must not call this, because the peer may be writing to the images. */
export async function inspectChains(domain: Element, host: HostProbes): Promise<Chain[]> {
  const chains: Chain[] = [];
  for (const disk of findAll(domain, 'devices/disk')) {
    const image = pathOf(disk);
    if (image?.startsWith('/') === true && attributeAt(disk, 'driver', 'type') === 'qcow2')
      chains.push(await inspectChain(disk, image, host));
  }
  return chains;
}
