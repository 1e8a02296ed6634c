import { expect, test } from 'vitest';
import { eventually } from '../../fixtures/eventually.js';
import { Host } from '../../fixtures/host.js';
import { send } from '../../fixtures/send.js';

const recurring = { OCF_RESKEY_CRM_meta_interval: '10000' };

test('only a recurring monitor gives an exit reason for a guest that powered off', async () => {
  const host = await Host.create({ status: { role: 'primary', state: 'ended', generation: 2 } });
  await host.run('start');
  const reason = 'the guest has powered itself off';
  expect(await host.run('monitor', recurring)).toMatchObject({ code: 7, reason });
  expect(await host.run('monitor')).toMatchObject({ code: 7, reason: undefined });
});

test('the first monitor after demoting a powered-off guest succeeds', async () => {
  const host = await Host.create({ status: { role: 'primary', state: 'ended', generation: 2 } });
  await host.run('start');
  expect(await host.run('demote')).toMatchObject({ code: 0 });
  const codes = [await host.run('monitor', recurring), await host.run('monitor', recurring)];
  expect(codes.map(({ code }) => code)).toEqual([0, 7]);
});

test('a recurring monitor reports why a replica was lost', async () => {
  const host = await Host.create({ status: { role: 'secondary', state: 'in-sync', generation: 2 } });
  await host.run('start');
  await host.awaitScore('1000');
  send('SIGKILL', (await host.record()).engine);
  await eventually('it is noticed', async () => (await host.status())['phase'] === 'lost');
  const found = await host.run('monitor', recurring);
  expect(found).toMatchObject({ code: 7, reason: expect.stringMatching(/./) as unknown });
  expect(await host.run('monitor')).toMatchObject({ code: 7, reason: undefined });
});

test('a recurring monitor reports a stopped resource', async () => {
  const host = await Host.create();
  expect(await host.run('monitor', recurring)).toMatchObject({
    code: 7,
    reason: 'vm1 is not running on this node',
  });
});

test('a probe restores the score immediately after a Pacemaker restart', async () => {
  const host = await Host.create({ status: { role: 'primary', state: 'protected', generation: 2 } });
  await host.run('start');
  await host.awaitScore('10000');
  await host.forgetAttributes();
  expect(await host.run('monitor')).toMatchObject({ code: 8 });
  expect(await host.attribute('master-vm1')).toBe('10000');
});

test('a monitor for the Unpromoted role succeeds after a promotion that a new DC did not know of', async () => {
  const host = await Host.create({ status: { role: 'secondary', state: 'in-sync', generation: 2 } });
  const monitor = async (role: string) =>
    (await host.run('monitor', { ...recurring, OCF_RESKEY_CRM_meta_role: role })).code;
  await host.run('start');
  await host.awaitState('protected', 2);
  await host.awaitScore('1000');
  expect(await host.run('promote')).toMatchObject({ code: 0 });
  expect([await monitor('Unpromoted'), await monitor('Slave'), await monitor('Promoted')]).toEqual([0, 0, 8]);
  expect(await host.run('monitor')).toMatchObject({ code: 8 });
});

test.for([
  ['protected', ['promote', 'reload-agent'], 1],
  ['protected', ['promote', 'reload-agent', 'promote'], 0],
  ['solo', ['promote', 'reload-agent'], 0],
] as const)(
  'a monitor for the Unpromoted role finds a %s guest after %j, and sends %i demotes',
  async ([state, actions, demotes]) => {
    const host = await Host.create({ status: { role: 'primary', state, generation: 2 } });
    for (const action of ['start', ...actions]) expect(await host.run(action)).toMatchObject({ code: 0 });
    const unpromoted = { ...recurring, OCF_RESKEY_CRM_meta_role: 'Unpromoted' };
    expect(await host.run('monitor', unpromoted)).toMatchObject({ code: 0 });
    expect((await host.journal()).filter((line) => line.includes('"command":"demote"'))).toHaveLength(
      demotes,
    );
  },
);

test('a monitor for the Unpromoted role switches only a managed guest over, and allows time for a fencing', async () => {
  const host = await Host.create({ status: { role: 'primary', state: 'protected', generation: 2 } });
  for (const action of ['start', 'promote', 'reload-agent']) await host.run(action);
  const demotes = async () => {
    const deep = { ...recurring, OCF_RESKEY_CRM_meta_role: 'Unpromoted', OCF_CHECK_LEVEL: '10' };
    expect(await host.run('monitor', deep)).toMatchObject({ code: 0 });
    return (await host.journal()).filter((line) => line.includes('"command":"demote"')).join();
  };
  await host.setCib('protected', (cib) =>
    cib.replace('</cluster_property_set>', '<nvpair id="m" name="maintenance-mode" value="true"/>$&'),
  );
  expect(await demotes()).toBe('');
  await host.setCib('protected');
  expect(Number(/"timeout_ms":(\d+)/.exec(await demotes())?.[1])).toBeGreaterThan(60_000);
});

test('a monitor for the Unpromoted role does not fail a guest that Pacemaker did not promote', async () => {
  const host = await Host.create({ status: { role: 'primary', state: 'protected', generation: 2 } });
  await host.run('start');
  const unpromoted = { ...recurring, OCF_RESKEY_CRM_meta_role: 'Unpromoted' };
  expect(await host.run('monitor', unpromoted)).toMatchObject({ code: 0 });
  expect(await host.run('monitor')).toMatchObject({ code: 8 });
});
