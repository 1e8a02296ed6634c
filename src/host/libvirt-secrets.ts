// Reads libvirt's secret store from its files, so that libvirtd need not run and private secrets are readable too.
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { find, parseXml } from '../common/xml.js';
import type { SecretReference } from '../domain/secret.js';

/** The element that holds the usage in the XML of a secret (https://libvirt.org/formatsecret.html). */
const USAGE = { ceph: 'usage/name', iscsi: 'usage/target', passphrase: 'usage/volume' } as const;

async function findUuid(directory: string, { type, usage }: SecretReference): Promise<string | undefined> {
  const entries = await readdir(directory).catch((): string[] => []);
  for (const entry of entries.filter((one) => one.endsWith('.xml'))) {
    const secret = await readFile(join(directory, entry), 'utf8')
      .then(parseXml)
      .catch(() => undefined);
    if (secret && find(secret, USAGE[type])?.text === usage) return entry.replace(/\.xml$/, '');
  }
  return undefined;
}

/** Returns the value of a secret, or undefined if libvirt stores none in a file that this process can decode. */
export async function readLibvirtSecret(root: string, secret: SecretReference): Promise<Buffer | undefined> {
  const directory = join(root, 'etc/libvirt/secrets');
  const uuid = secret.uuid ?? (await findUuid(directory, secret));
  if (uuid === undefined) return undefined;
  const value = Buffer.from(
    await readFile(join(directory, `${uuid}.base64`), 'utf8').catch(() => ''),
    'base64',
  );
  return value.length > 0 ? value : undefined;
}
