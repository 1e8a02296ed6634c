// Reads libvirt's network and storage pool definitions from its files, so that libvirtd need not run.
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { AgentError, messageOf, systemCodeOf } from '../common/error.js';
import { find, parseXml, type Element } from '../common/xml.js';

/** The state of an active object takes precedence over its persistent definition. */
const DIRECTORIES = {
  network: ['run/libvirt/network', 'etc/libvirt/qemu/networks'],
  pool: ['run/libvirt/storage', 'etc/libvirt/storage'],
} as const;

export type LibvirtObject = keyof typeof DIRECTORIES;

/**
 * @returns the <network> or <pool> element, or undefined if the host does not define the object.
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
