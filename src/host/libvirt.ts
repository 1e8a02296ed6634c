// Reads libvirt's definitions from its files, so that libvirtd need not run.
import { existsSync } from 'node:fs';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { AgentError, messageOf, systemCodeOf } from '../common/error.js';
import { find, parseXml, type Element } from '../common/xml.js';

/** The state of an active object takes precedence over its persistent definition. */
const DIRECTORIES = {
  network: ['run/libvirt/network', 'etc/libvirt/qemu/networks'],
  pool: ['run/libvirt/storage', 'etc/libvirt/storage'],
  filter: ['etc/libvirt/nwfilter'],
  /** The package's unmodified copy. */
  'standard-filter': ['usr/share/libvirt/nwfilter'],
} as const;

export type LibvirtObject = keyof typeof DIRECTORIES;

/**
 * @returns the <network>, <pool> or <filter> element, or undefined if the host does not define the object.
 * @throws AgentError missing-requirement if a definition exists but cannot be read.
 */
export async function readLibvirtDefinition(
  root: string,
  kind: LibvirtObject,
  name: string,
): Promise<Element | undefined> {
  if (name.includes('/')) return undefined;
  for (const directory of DIRECTORIES[kind]) {
    const file = join(root, directory, `${name}.xml`);
    try {
      const element = parseXml(await readFile(file, 'utf8'));
      // A state file wraps the definition in <networkstatus> or <poolstate>.
      return find(element, kind) ?? element;
    } catch (error) {
      const cause = systemCodeOf(error) ?? messageOf(error);
      if (cause === 'ENOENT') continue;
      const hint = cause === 'EACCES' ? '; run as root' : '';
      throw new AgentError('missing-requirement', `failed to read ${file} (${cause}${hint})`, {
        cause: error,
      });
    }
  }
  return undefined;
}

export interface DefinedDomain {
  readonly name: string;
  readonly file: string;
  readonly autostarts: boolean;
}

/** Finds libvirt's persistent definition of a guest by its UUID or name. Unreadable definitions are skipped. */
export async function findDefinedDomain(
  root: string,
  guest: { readonly name: string; readonly uuid: string },
  driver: 'qemu' | 'libxl' = 'qemu',
): Promise<DefinedDomain | undefined> {
  const directory = join(root, 'etc/libvirt', driver);
  const entries = await readdir(directory).catch((): string[] => []);
  for (const entry of entries.filter((one) => one.endsWith('.xml'))) {
    const file = join(directory, entry);
    const domain = await readFile(file, 'utf8')
      .then(parseXml)
      .catch(() => undefined);
    const name = domain && find(domain, 'name')?.text;
    if (!domain || name === undefined) continue;
    if (name === guest.name || find(domain, 'uuid')?.text.toLowerCase() === guest.uuid)
      return { name, file, autostarts: existsSync(join(directory, 'autostart', entry)) };
  }
  return undefined;
}
