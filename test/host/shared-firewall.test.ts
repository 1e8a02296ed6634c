import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { limits } from '../../src/common/limits.js';
import { LEAD_MS, sharedFirewallBlocks } from '../../src/host/forwarding/shared-probe.js';

const BR0 = [{ bridge: 'br0' }];
const chain = (policy: string) => ({
  family: 'bridge',
  table: 'site',
  name: 'forward',
  type: 'filter',
  hook: 'forward',
  policy,
});

afterEach(() => {
  vi.useRealTimers();
  vi.unstubAllEnvs();
});

async function fakeFirewall() {
  const folder = await mkdtemp('/tmp/kemari-firewall-');
  onTestFinished(() => rm(folder, { recursive: true }));
  await writeFile(`${folder}/nft`, '#!/bin/sh\nprintf + >>"$0.calls"; cat "$0.rules"', { mode: 0o755 });
  await writeFile(`${folder}/iptables-save`, '#!/bin/sh', { mode: 0o755 });
  vi.stubEnv('PATH', `${folder}:/usr/bin:/bin`);
  vi.useFakeTimers({ toFake: ['hrtime'] });
  const setPolicy = (policy: string) =>
    writeFile(`${folder}/nft.rules`, JSON.stringify({ nftables: [{ chain: chain(policy) }] }));
  await setPolicy('accept');
  const calls = async () => (await readFile(`${folder}/nft.calls`, 'utf8')).length;
  return { folder, setPolicy, calls };
}

test('the VMs on a bridge share an open firewall, and the time of its check', async () => {
  const { folder, calls } = await fakeFirewall();
  const first = await sharedFirewallBlocks(folder, BR0);
  vi.advanceTimersByTime(limits.firewall_check_ms - 1);
  expect(await sharedFirewallBlocks(folder, BR0)).toEqual({
    began_ms: first.began_ms,
    value: [undefined],
    is_shared: true,
  });
  expect(await calls()).toBe(1);
  await sharedFirewallBlocks(folder, [{ bridge: 'br1' }]);
  expect(await calls()).toBe(2);
});

test('the VM that has run the check repeats it before the others find it expired', async () => {
  const { folder, calls } = await fakeFirewall();
  const first = await sharedFirewallBlocks(folder, BR0);
  vi.advanceTimersByTime(limits.firewall_check_ms - LEAD_MS);
  const second = await sharedFirewallBlocks(folder, BR0, first.began_ms);
  vi.advanceTimersByTime(LEAD_MS);
  const others = await Promise.all([1, 2, 3].map(() => sharedFirewallBlocks(folder, BR0)));
  expect(others.map(({ began_ms }) => began_ms)).toEqual([second.began_ms, second.began_ms, second.began_ms]);
  expect(await calls()).toBe(2);
});

test('each VM finds a new block within one interval', async () => {
  const { folder, setPolicy } = await fakeFirewall();
  await sharedFirewallBlocks(folder, BR0);
  await setPolicy('drop');
  vi.advanceTimersByTime(limits.firewall_check_ms);
  for (let vm = 0; vm < 2; vm += 1)
    expect((await sharedFirewallBlocks(folder, BR0)).value).toMatchObject([
      { bridge: 'br0', is_certain: true },
    ]);
});

test('each VM checks by itself if the directory takes no file', async () => {
  const { folder, calls } = await fakeFirewall();
  for (let vm = 0; vm < 2; vm += 1) await sharedFirewallBlocks(`${folder}/missing`, BR0);
  expect(await calls()).toBe(2);
});
