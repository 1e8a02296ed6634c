// A Xen domain outlives its QEMU and the engine.
import { existsSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { killAndWait } from '../../src/common/process-identity.js';
import { eventually } from '../fixtures/eventually.js';
import { Host } from '../fixtures/host.js';
import { MockXen } from '../fixtures/xen-host.js';

const OWN = 'kemari-vm1@n1';
const containing = (text: string) => expect.stringContaining(text) as unknown;

async function stopped(): Promise<{ host: Host; xen: MockXen }> {
  const host = await Host.create({ status: { role: 'primary', state: 'protected', generation: 2 } });
  return { host, xen: await MockXen.on(host) };
}

/** A resource that has run as a Xen guest since the boot. */
async function stoppedAgain(): Promise<{ host: Host; xen: MockXen }> {
  const { host, xen } = await stopped();
  for (const action of ['start', 'stop']) expect(await host.run(action)).toMatchObject({ code: 0 });
  return { host, xen };
}

/** A primary whose guest is domain 7. */
async function running(): Promise<{ host: Host; xen: MockXen }> {
  const { host, xen } = await stopped();
  expect(await host.run('start')).toMatchObject({ code: 0 });
  await xen.addDomain(7, OWN);
  await host.awaitScore('10000');
  await eventually('the guest is in the process record', async () => {
    const { qemu, promoted } = await host.record();
    return qemu !== undefined && promoted;
  });
  return { host, xen };
}

async function kill(host: Host, ...names: ('supervisor' | 'engine' | 'qemu')[]): Promise<void> {
  const record = await host.record();
  expect(await killAndWait(names.flatMap((name) => record[name] ?? []))).toEqual([]);
}

test('the supervisor destroys the domain of a dead engine', async () => {
  const { host, xen } = await running();
  expect(JSON.parse(await readFile(host.paths.spec, 'utf8'))).toMatchObject({ xen: { domain: OWN } });
  await kill(host, 'engine');
  await eventually('the domain is gone', async () => (await xen.domains()).length === 0);
  expect(await host.run('demote')).toMatchObject({ code: 0 });
  expect(await host.run('stop')).toMatchObject({ code: 0 });
});

test.each(['stuck', 'fails'])('demote and stop fail while xl %s', async (fault) => {
  const { host, xen } = await running();
  await xen.write(fault);
  await kill(host, 'engine');
  const reason = containing('the Xen domain of vm1 may still run: fence this node');
  expect(await host.run('demote')).toMatchObject({ code: 1, reason });
  expect(await host.run('monitor')).toMatchObject({ code: 9, reason });
  expect(await host.run('stop')).toMatchObject({ code: 1, reason });
  expect(await host.run('monitor')).toMatchObject({ code: 9 });
  await xen.remove(fault);
  expect(await host.run('stop')).toMatchObject({ code: 0 });
  expect(await xen.domains()).toEqual([]);
});

test.each([
  ['a', false, 9],
  ['no', true, 1],
])('a domain without any process and with %s record is found and destroyed', async (_, isLost, code) => {
  const { host, xen } = await running();
  await kill(host, 'supervisor', 'engine', 'qemu');
  if (isLost) await writeFile(host.paths.processes, '');
  expect(await host.run('monitor')).toMatchObject({ code, reason: containing('Xen domain 7 has outlived') });
  expect(await host.run('demote')).toMatchObject({ code: 0 });
  expect(await xen.domains()).toEqual([]);
});

test.each([
  ['stop', 0],
  ['demote', 7],
])('without a run directory, %s destroys only the domain of this instance', async (action, code) => {
  const { host, xen } = await stopped();
  const others = ['vm1', 'kemari-vm1@n2', 'kemari-vm1@n10', 'kemari-vm10@n1'];
  for (const [index, name] of [...others, OWN].entries()) await xen.addDomain(index + 1, name);
  const reason = containing('Xen domain 5)');
  expect(await host.run('monitor')).toMatchObject({ code: 1, reason });
  expect(await host.run('start')).toMatchObject({ code: 1, reason });
  expect(await host.run(action)).toMatchObject({ code });
  expect(await xen.domains()).toEqual([1, 2, 3, 4]);
  expect(await host.run('monitor')).toMatchObject({ code: 7 });
});

test('a dying domain is gone, but a running one without a name may be the guest', async () => {
  const { host, xen } = await stoppedAgain();
  await xen.addDomain(3, OWN, '--p--d');
  await xen.addDomain(4, '(null)', '--p---');
  expect(await host.run('stop')).toMatchObject({ code: 0 });
  await xen.addDomain(5, '(null)');
  expect(await host.run('stop')).toMatchObject({ code: 1, reason: containing('name of domain 5') });
  expect(await xen.domains()).toEqual([3, 4, 5]);
});

test('a failure of xl fails the probe of a resource that has run as a Xen guest', async () => {
  const { host, xen } = await stoppedAgain();
  await xen.write('fails');
  expect(await host.run('monitor')).toMatchObject({ code: 1, reason: containing('cannot init xl context') });
});

test('a failure of xl does not affect a resource that is not a Xen guest', async () => {
  const host = await Host.create({});
  const domain = await readFile(host.config);
  const xen = await MockXen.on(host);
  await writeFile(host.config, domain);
  await xen.write('fails');
  expect(await host.run('monitor')).toMatchObject({ code: 7 });
  for (const action of ['start', 'monitor', 'stop'])
    expect(await host.run(action)).toMatchObject({ code: 0 });
});

test('a guest of Xen is not a Xen host', async () => {
  const { host, xen } = await stopped();
  await xen.write('sys/hypervisor/properties/features', '00002705\n');
  expect(await host.run('start')).toMatchObject({ code: 5, reason: containing('not a Xen dom0') });
  expect(existsSync(host.paths.run_dir)).toBe(false);
  expect(await host.run('stop')).toMatchObject({ code: 0 });
  expect(await xen.calls()).toEqual([]);
});

test('validate-all names a library that is missing or built for another Xen', async () => {
  const { host, xen } = await stopped();
  const validate = () => host.run('validate-all', { OCF_CHECK_LEVEL: '10' });
  expect(await validate()).toMatchObject({ code: 0 });
  await xen.write('sys/hypervisor/version/minor', '21\n');
  expect(await validate()).toMatchObject({
    code: 5,
    reason: containing('built for Xen 4.20, but Xen 4.21 runs'),
  });
  await xen.remove('../lib/libkemari_xen.so');
  expect(await validate()).toMatchObject({ code: 5, reason: containing('install the package kemari-xen') });
});
