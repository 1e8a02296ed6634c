import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { listBridges, listLinks } from '../../src/host/links.js';
import { runPiped } from '../../src/host/piped-tool.js';

async function mockIp(script: string): Promise<void> {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-ip-'));
  await writeFile(join(folder, 'ip'), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  vi.stubEnv('PATH', `${folder}:/usr/bin:/bin`);
  onTestFinished(async () => {
    vi.unstubAllEnvs();
    await rm(folder, { recursive: true });
  });
}

test('the bridges are listed although ip cannot write to a socket, as under SELinux', async () => {
  await mockIp(`[ -S /dev/stdout ] || echo '[{},{"ifname":"br0"}]'`);
  expect(await listBridges()).toEqual(['br0']);
});

test('the links are listed although ip crashes on the details of a VXLAN device', async () => {
  await mockIp(`case "$*" in
    *-details*'type bridge') echo '[{"ifname":"br0","linkinfo":{"info_data":{"vlan_filtering":1}}},{}]' ;;
    *-details*) kill -KILL $$ ;;
    *) echo '[{"ifname":"br0"},{"ifname":"vx0"}]' ;;
  esac`);
  expect(await listLinks()).toEqual([
    { name: 'br0', filters_vlans: true },
    { name: 'vx0', filters_vlans: false },
  ]);
});

test.each([
  ['echo first >&2; echo no access >&2; exit 2', 'failed to run ip (no access): install iproute2'],
  ['kill -KILL $$', 'failed to run ip (SIGKILL): install iproute2'],
  ['echo text', 'failed to parse the output of ip ("text"): update iproute2'],
])('an ip that runs "%s" is reported', async (script, message) => {
  await mockIp(script);
  await expect(listBridges()).rejects.toThrow(message);
});

test('a missing tool is reported', async () => {
  await expect(runPiped('/nonexistent/nft', [], 'install it')).rejects.toThrow('(ENOENT): install it');
});
