import { chmod, mkdir, mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { importSecrets } from '../../src/cli/import-secrets.js';
import { parseXml } from '../../src/common/xml.js';
import { checkSecrets } from '../../src/config/secrets.js';
import { fixture } from '../domain/domains.js';

const UUID = '0a81f5b2-8403-4b23-88d6-21ccc2f80d6f';
const VALUE = Buffer.from('s3same\xff', 'latin1');

/** A root directory whose libvirt store has one secret. */
async function rootWith(usage: string): Promise<string> {
  const root = await mkdtemp(join(tmpdir(), 'kemari-secrets-'));
  onTestFinished(() => rm(root, { recursive: true }));
  const store = join(root, 'etc/libvirt/secrets');
  await mkdir(store, { recursive: true });
  await writeFile(join(store, `${UUID}.xml`), `<secret><uuid>${UUID}</uuid><usage>${usage}</usage></secret>`);
  await writeFile(join(store, `${UUID}.base64`), VALUE.toString('base64'));
  return root;
}

const domain = (name: string) => parseXml(fixture(`cases/${name}.xml`));

test.each([
  ['disk-rbd', '<name>vms</name>', '/etc/kemari/secrets/ceph-vms', Buffer.from(VALUE.toString('base64'))],
  ['disk-luks', '<volume>vm2</volume>', '/etc/kemari/secrets/passphrase-vm2', VALUE],
])(
  'import copies the secret of %s to a private file, and never replaces it',
  async (name, usage, file, value) => {
    const root = await rootWith(usage);
    const path = join(root, file);
    expect(await importSecrets(domain(name), root)).toEqual({ files: [file], written: [file], warnings: [] });
    expect(await readFile(path)).toEqual(value);
    expect([(await stat(dirname(path))).mode & 0o777, (await stat(path)).mode & 0o777]).toEqual([
      0o700, 0o600,
    ]);
    expect(await importSecrets(domain(name), root)).toMatchObject({ written: [], warnings: [] });
    await writeFile(path, 'other');
    expect((await importSecrets(domain(name), root)).warnings).toEqual([expect.stringContaining('differs')]);
    expect(await readFile(path, 'utf8')).toBe('other');
  },
);

test('import names the file of a secret that libvirt lacks', async () => {
  const { warnings } = await importSecrets(domain('disk-rbd'), await rootWith('<target>vms</target>'));
  expect(warnings).toEqual([expect.stringMatching(/\/etc\/kemari\/secrets\/ceph-vms, .* the Ceph key/)]);
});

test('a secret file must exist, have contents and be private', async () => {
  const secret = join(await rootWith(''), 'key');
  const check = () =>
    checkSecrets([{ source: { kind: 'local', path: '/a' }, format: 'raw', encryption: { secret } }]);
  await expect(check()).rejects.toThrow('cannot be read (ENOENT)');
  await writeFile(secret, '', { mode: 0o600 });
  await expect(check()).rejects.toThrow('is empty');
  await writeFile(secret, VALUE);
  await check();
  await chmod(secret, 0o640);
  await expect(check()).rejects.toThrow('is not private');
});
