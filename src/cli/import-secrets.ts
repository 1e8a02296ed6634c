// Fills Kemari's secret files from libvirt's store, for kemari import.
import { readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { createDurably, mkdirDurably } from '../common/durable-file.js';
import { messageOf, systemCodeOf } from '../common/error.js';
import { descendants, findAll, type Element } from '../common/xml.js';
import { SECRET_TYPES, secretReference, type SecretReference } from '../domain/secret.js';
import { readLibvirtSecret } from '../host/libvirt-secrets.js';

export interface ImportedSecrets {
  /** The paths of all secret files that the domain needs. */
  readonly files: readonly string[];
  readonly written: readonly string[];
  readonly warnings: readonly string[];
}

const CONTENTS = {
  ceph: 'the Ceph key, as ceph auth get-key prints it',
  iscsi: 'the CHAP password, without a final newline',
  passphrase: 'the LUKS passphrase, without a final newline',
} as const;

function referencesOf(domain: Element): SecretReference[] {
  const references = findAll(domain, 'devices/disk')
    .flatMap((disk) => descendants(disk, 'secret'))
    .flatMap(({ attributes }) => {
      const type = SECRET_TYPES.find((one) => one === attributes.get('type'));
      return (type && secretReference(type, attributes.get('uuid'), attributes.get('usage'))) ?? [];
    });
  return [...new Map(references.map((one) => [one.file, one])).values()];
}

/**
 * Never replaces a file, because other VMs may use it.
 * @param root the directory under which libvirt's and Kemari's files are looked up
 */
export async function importSecrets(domain: Element, root = '/'): Promise<ImportedSecrets> {
  const references = referencesOf(domain);
  const [written, warnings]: [string[], string[]] = [[], []];
  for (const reference of references) {
    const { type, file } = reference;
    const path = join(root, file);
    const stored = await readLibvirtSecret(root, reference);
    const value = stored && type === 'ceph' ? Buffer.from(stored.toString('base64')) : stored;
    const present = await readFile(path).catch(() => undefined);
    if (present) {
      const comparable = type === 'ceph' ? Buffer.from(present.toString().trim()) : present;
      if (value?.equals(comparable) === false)
        warnings.push(`${file} differs from libvirt's secret: to replace it, delete it and import again`);
    } else if (value) {
      try {
        await mkdirDurably(dirname(dirname(path)));
        await mkdirDurably(dirname(path), 0o700);
        if (await createDurably(path, value, 0o600)) written.push(file);
      } catch (error) {
        warnings.push(
          `failed to write ${file} (${systemCodeOf(error) ?? messageOf(error)}): import again as root`,
        );
      }
    } else
      warnings.push(
        `libvirt's secret is not available on this host: run install -D -m 600 /dev/null ${file}, and fill that file with ${CONTENTS[type]}`,
      );
  }
  return { files: references.map(({ file }) => file), written, warnings };
}
