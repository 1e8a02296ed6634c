import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { examineFirewall } from '../../src/doctor/examine-firewall.js';
import { readFirewallFiles } from '../../src/host/firewall.js';

const OWN = 'table inet filter {\n}\n';
const SAVED = `${OWN}table netdev kemari-kvm1 { # progname nft\n\tflags owner\n}\n`;

async function remedies(files: Readonly<Record<string, string>>) {
  const root = await mkdtemp(join(tmpdir(), 'kemari-firewall-'));
  onTestFinished(() => rm(root, { recursive: true }));
  for (const [path, text] of Object.entries(files)) {
    await mkdir(dirname(join(root, path)), { recursive: true });
    await writeFile(join(root, path), text);
  }
  return examineFirewall('n1', await readFirewallFiles(root)).map(({ remedy }) => remedy);
}

test.each([
  ['/etc/nftables.conf', {}],
  ['/etc/nftables/main.nft', { '/etc/sysconfig/nftables.conf': 'include "/etc/nftables/main.nft"' }],
  [
    '/etc/nftables.d/a.nft',
    { '/etc/nftables.conf': 'include "nftables.d/*.nft"\ninclude "/etc/nftables.conf"' },
  ],
])('a saved table in %s is reported', async (path, others) => {
  expect(await remedies({ ...others, [path]: SAVED })).toEqual([
    `delete "table netdev kemari-kvm1 { ... }" from ${path}`,
  ]);
});

test('comments and files that nft does not load are not reported', async () => {
  const main = `${OWN}# table netdev kemari-kvm1\n#include "/etc/old.nft"\ninclude "/etc/nftables.d/*.nft"`;
  const files = { '/etc/nftables.conf': main, '/etc/old.nft': SAVED, '/etc/nftables.d/a.nft.bak': SAVED };
  expect(await remedies(files)).toEqual([]);
  expect(await remedies({})).toEqual([]);
});
