import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { Host } from '../fixtures/host.js';

const recurring = { OCF_RESKEY_CRM_meta_interval: '10000' };

test.each([
  ['a path traversal', '../../etc'],
  ['a colon', 'vm:a'],
  ['65 characters', 'v'.repeat(65)],
  ['a leading dot', '.vm'],
])('a name with %s is rejected, except by monitor and stop', async (_, name) => {
  const host = await Host.create();
  const named = { OCF_RESOURCE_INSTANCE: name };
  for (const [action, code] of [
    ['start', 5],
    ['validate-all', 6],
    ['promote', 5],
  ] as const) {
    const refused = await host.run(action, named);
    expect(refused.code).toBe(code);
    expect(refused.reason).toContain(`the resource name "${name}" is invalid`);
  }
  expect(await host.run('monitor', named)).toMatchObject({ code: 7, reason: undefined });
  expect(await host.run('monitor', { ...named, ...recurring })).toMatchObject({
    code: 7,
    reason: `${name} is not running on this node`,
  });
  expect(await host.run('stop', named)).toMatchObject({ code: 0, reason: undefined });
  expect(existsSync(join(host.folder, 'run'))).toBe(false);
  expect(existsSync(join(host.folder, 'cluster', 'calls'))).toBe(false);
});

test('a name with a leading underscore is accepted', async () => {
  const host = await Host.create({ status: { role: 'secondary', state: 'in-sync', generation: 2 } }, '_vm');
  expect(await host.run('monitor')).toMatchObject({ code: 7 });
  expect(await host.run('start')).toMatchObject({ code: 0, reason: undefined });
  expect(await host.run('monitor')).toMatchObject({ code: 0 });
  expect(await host.run('stop')).toMatchObject({ code: 0 });
});
