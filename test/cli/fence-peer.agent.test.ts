// The output and exit codes of `kemari fence-peer`.
import { expect, test } from 'vitest';
import { formatConstraint } from '../../src/pacemaker/fencing-constraint.js';
import { eventually } from '../fixtures/eventually.js';
import { Host } from '../fixtures/host.js';

const peer = { connected: false, node: 'n2', engine_id: null, connections: 3 };
const frozen = { role: 'primary', state: 'frozen', generation: 4, peer };

test('a dry run prints the state and the next step without waiting', async () => {
  const host = await Host.create({ status: frozen });
  await host.run('start');
  const { code, stdout } = await host.run('fence-peer vm1 --dry-run');
  expect(code).toBe(5);
  expect(stdout).toContain('engine on n1: primary, frozen, generation 4, without a link for');
  expect(stdout).toContain(
    'n2 (has the replica): online, the resource there is unpromoted, not confirmed down',
  );
  expect(stdout).toMatch(/\nnext: .+\n/);
});

test('exits with 7 once the peer is fenced', async () => {
  const host = await Host.create({ status: frozen });
  await host.run('start');
  const waiting = host.run('fence-peer vm1');
  await host.setCib('fenced');
  expect(await waiting).toMatchObject({ code: 7 });
  expect(await host.state()).toMatchObject({ generation: 5, sync: 'solo' });
});

const ENGINE = '8b0f2c8e-1111-4222-8333-444455556666';

test('exits with 4 once the peer is outdated', async () => {
  const host = await Host.create({ status: frozen });
  await host.run('start');
  const waiting = host.run('fence-peer vm1');
  await eventually('the outdate request', async () => (await host.attribute('kemari-ask-vm1')) !== undefined);
  await host.setAttribute('kemari-outdated-vm1', 'n2', (await host.attribute('kemari-ask-vm1')) ?? '');
  expect(await waiting).toMatchObject({ code: 4 });
});

test('exits with 6 on every call after the peer has taken over', async () => {
  const host = await Host.create({ status: frozen });
  await host.run('start');
  const constraint = formatConstraint('vm1', 'vm1-clone', { owner: 'n2', generation: 6, engine_id: ENGINE });
  await host.setCib('protected', (cib) => cib.replace('</constraints>', `${constraint}</constraints>`));
  expect(await host.run('fence-peer vm1')).toMatchObject({ code: 6 });
  expect(await host.run('fence-peer vm1')).toMatchObject({ code: 6 });
});

test('a dry run on the secondary shows whether it may be promoted', async () => {
  const host = await Host.create({ status: { role: 'secondary', state: 'in-sync', generation: 4, peer } });
  await host.run('start');
  expect(await host.run('fence-peer vm1')).toMatchObject({
    code: 1,
    stdout: expect.stringContaining('No guest runs on this node') as string,
  });
  const may = async () => (await host.run('fence-peer vm1 --dry-run')).stdout;
  expect(await may()).toContain('n1 may be promoted, into generation 5');
  await host.setCib('fenced', (cib) =>
    cib.replace('name="stonith-enabled" value="true"', 'name="stonith-enabled" value="false"'),
  );
  await eventually('the reason', async () =>
    (await may()).includes('n1 may not be promoted: n2 is offline and may still run vm1'),
  );
});

test('exits with 3 if the guest has no replica', async () => {
  const host = await Host.create({ status: { ...frozen, state: 'solo' } });
  await host.run('start');
  expect(await host.run('fence-peer vm1')).toMatchObject({ code: 3 });
});

test.each([
  ['nothing runs', 'fence-peer vm1'],
  ['no resource is named', 'fence-peer'],
  ['too many arguments', 'fence-peer vm1 vm2'],
  ['an invalid name', 'fence-peer ../vm1'],
  ['an unknown option', '--dry fence-peer vm1'],
])('%s: exits with 1 instead of a peer status code', async (_, words) => {
  const host = await Host.create();
  const { code, stderr } = await host.run(words);
  expect(code).toBe(1);
  expect(stderr).not.toBe('');
});
