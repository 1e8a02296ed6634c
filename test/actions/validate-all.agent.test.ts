import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { Host } from '../fixtures/host.js';

test('level 0 checks only the parameters', async () => {
  const host = await Host.create();
  await rm(host.config);
  expect(await host.run('validate-all')).toMatchObject({ code: 0, reason: undefined });
  expect(await host.run('validate-all', { OCF_CHECK_LEVEL: '10' })).toMatchObject({ code: 2 });
});

test.each([
  ['a wildcard address', { OCF_RESKEY_sync_address: 'n1:0.0.0.0;n2:10.0.0.2' }, 'wildcard address 0.0.0.0'],
  ['a relative config', { OCF_RESKEY_config: 'vm1.xml' }, 'parameter config must be an absolute path'],
  [
    'an unknown log level',
    { OCF_RESKEY_log_level: 'loud' },
    'must be one of trace, debug, info, warn, error',
  ],
  ['an unknown mode', { OCF_RESKEY_sync_mode: 'sometimes' }, 'must be one of adaptive, event, interval'],
  ['a budget out of range', { OCF_RESKEY_latency_budget: '2s' }, 'must be a time from 0 to 1s in whole ms'],
  ['an invalid port', { OCF_RESKEY_sync_port: '0' }, 'must be a whole number from 1 to 65535'],
  ['one address', { OCF_RESKEY_sync_address: 'n1:10.0.0.1' }, 'must be a list of at least two nodes'],
  ['a relative key', { OCF_RESKEY_key: 'sync.key' }, 'must be an absolute path'],
])('%s gives 6 from validate-all, but 5 from start', async (_, env, reason) => {
  const host = await Host.create();
  for (const [action, code] of [
    ['validate-all', 6],
    ['start', 5],
  ] as const) {
    const result = await host.run(action, env);
    expect(result.code).toBe(code);
    expect(result.reason).toContain(reason);
  }
});

test('level 10 checks the domain XML, files and programs on this host', async () => {
  const host = await Host.create();
  const level10 = { OCF_CHECK_LEVEL: '10' };
  expect(await host.run('validate-all', level10)).toMatchObject({ code: 0, reason: undefined });
  await host.writeDomain({ memory: '1' });
  expect(await host.run('validate-all', level10)).toMatchObject({ code: 2 });
  await host.writeDomain({ kernel: '/nowhere/vmlinuz' });
  expect(await host.run('validate-all', level10)).toMatchObject({ code: 5 });
  await host.writeDomain({ emulator: '/nowhere/qemu' });
  expect(await host.run('validate-all', level10)).toMatchObject({ code: 5 });
  await host.writeDomain();
  await rm(join(host.folder, 'lib', 'libkemari_qemu.so'));
  expect(await host.run('validate-all', level10)).toMatchObject({ code: 5 });
});

test('start refuses what level 10 refuses, and leaves nothing behind', async () => {
  const host = await Host.create();
  await writeFile(host.config, '<domain');
  expect(await host.run('start')).toMatchObject({ code: 2 });
  expect(await host.run('monitor')).toMatchObject({ code: 7 });
  expect(await host.journal()).toEqual([]);
});

test('an unknown action is 3, notify is 0, and an action without a resource is refused', async () => {
  const host = await Host.create();
  expect(await host.run('migrate_to')).toMatchObject({ code: 3 });
  expect(await host.run('notify')).toMatchObject({ code: 0 });
  expect(await host.run('monitor', { OCF_RESOURCE_INSTANCE: '' })).toMatchObject({ code: 5 });
  expect(await host.run('monitor more arguments')).toMatchObject({ code: 7 });
});
