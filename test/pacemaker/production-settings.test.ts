// Adds the settings with the real cibadmin, and checks their effect with the real scheduler.
import { execa } from 'execa';
import { expect } from 'vitest';
import { examineSchema } from '../../src/doctor/examine-schema.js';
import { readSettings } from '../../src/doctor/settings.js';
import { completeSettings, settingsUpdate } from '../../src/pacemaker/production-settings.js';
import { readResourceSettings } from '../../src/pacemaker/resource-settings.js';
import { modifyCib } from '../../src/pacemaker/tools.js';
import {
  AFTER_STORAGE,
  CibFile,
  STORAGE,
  metaXml,
  preferenceXml,
  testWithPacemaker as test,
} from '../fixtures/cib-file.js';

const complete = async (cib: CibFile) => completeSettings(await cib.read(), 'vm1');

async function settingsOf(cib: CibFile) {
  const vm = readResourceSettings(await cib.read(), 'vm1');
  return {
    meta: ['interleave', 'resource-stickiness', 'priority'].map((name) => vm?.meta(name)),
    on_fail: vm?.operations.flatMap(({ id, on_fail }) => (on_fail === undefined ? [] : `${id}=${on_fail}`)),
  };
}

test('the missing settings are added once, and Pacemaker schedules nothing for them', async () => {
  const cib = await CibFile.protected();
  expect(await complete(cib)).toBe(true);
  expect(await settingsOf(cib)).toEqual({
    meta: ['true', 'INFINITY', '1'],
    on_fail: ['vm1-monitor-interval-5s=demote', 'vm1-promote-interval-0s=demote'],
  });
  expect(await cib.actions()).toEqual([]);
  expect(await complete(cib)).toBe(false);
});

test("an old schema gets the clone settings, and on-fail after doctor's remedy", async () => {
  const cib = await CibFile.protected();
  await cib.edit((xml) =>
    xml
      .replace('pacemaker-3.9', 'pacemaker-3.2')
      .replaceAll('"Promoted"', '"Master"')
      .replaceAll('"Unpromoted"', '"Slave"'),
  );
  const findings = async () => examineSchema(readSettings(await cib.read()));
  await expect(complete(cib)).rejects.toThrow();
  expect(await settingsOf(cib)).toEqual({ meta: ['true', 'INFINITY', '1'], on_fail: [] });
  expect(await findings()).toMatchObject([{ verdict: 'weak', remedy: 'pcs cluster cib-upgrade' }]);
  await execa('pcs', ['-f', cib.path, 'cluster', 'cib-upgrade']);
  expect(await complete(cib)).toBe(true);
  expect((await settingsOf(cib)).on_fail).toHaveLength(2);
  expect(await findings()).toEqual([]);
});

test("the operator's values stay, also those in the defaults", async () => {
  const cib = await CibFile.protected();
  await cib.add('clone', metaXml('own', { interleave: 'false' }));
  await cib.add('primitive', metaXml('inner', { priority: '7' }));
  await cib.add(
    'configuration',
    `<rsc_defaults>${metaXml('rsc', { 'resource-stickiness': '100' })}</rsc_defaults>` +
      `<op_defaults>${metaXml('op', { 'on-fail': 'block' })}</op_defaults>`,
  );
  expect(await complete(cib)).toBe(false);
});

test('defaults that the operator sets later take the place of the added values', async () => {
  const cib = await CibFile.protected();
  await cib.edit((xml) => xml.replace('name="promote"', 'name="promote" on-fail="demote"'));
  await complete(cib);
  await cib.add(
    'configuration',
    `<rsc_defaults>${metaXml('rsc', { 'resource-stickiness': '100' })}</rsc_defaults>` +
      `<op_defaults>${metaXml('op', { 'on-fail': 'block' })}</op_defaults>`,
  );
  expect(await complete(cib)).toBe(true);
  const { meta, on_fail } = await settingsOf(cib);
  expect(meta).toEqual(['true', '100', '1']);
  // The operator has set the value of promote.
  expect(on_fail?.filter((one) => one.endsWith('=demote'))).toEqual(['vm1-promote-interval-0s=demote']);
  expect(await cib.actions()).toEqual([]);
  expect(await complete(cib)).toBe(false);
});

test('defaults for other agents and other operations do not count', async () => {
  const cib = await CibFile.protected();
  const rule = (id: string, expression: string) => `<rule id="${id}" score="0">${expression}</rule>`;
  const dummy = rule('r1', '<rsc_expression id="e1" type="Dummy"/>');
  const promote = rule('r2', '<op_expression id="e2" name="promote"/>');
  await cib.add(
    'configuration',
    `<rsc_defaults>${metaXml('rsc', { 'resource-stickiness': '100' }, dummy)}</rsc_defaults>` +
      `<op_defaults>${metaXml('op', { 'on-fail': 'block' }, promote)}</op_defaults>`,
  );
  await complete(cib);
  expect(await settingsOf(cib)).toEqual({
    meta: ['true', 'INFINITY', '1'],
    on_fail: ['vm1-monitor-interval-5s=demote', 'vm1-promote-interval-0s=block'],
  });
});

test('a value that the operator sets during the update wins', async () => {
  const cib = await CibFile.protected();
  const vm = readResourceSettings(await cib.read(), 'vm1');
  const update = vm && settingsUpdate(vm);
  expect.assert(update);
  await cib.edit((xml) => xml.replace('name="promote"', 'name="promote" on-fail="block"'));
  await modifyCib(update).catch(() => undefined);
  expect((await settingsOf(cib)).on_fail).toEqual(['vm1-promote-interval-0s=block']);
});

test('a VM in a cloned group gets the settings too', async () => {
  const cib = await CibFile.protected();
  await cib.edit((xml) =>
    xml.replace(/<primitive id="vm1"[\s\S]*?<\/primitive>/, '<group id="g">$&</group>'),
  );
  await complete(cib);
  expect((await settingsOf(cib)).on_fail).toHaveLength(2);
});

test('the stickiness is withdrawn when clone-max leaves a node without an instance', async () => {
  const cib = await CibFile.protected();
  await cib.add('clone', metaXml('own', { 'clone-max': '2' }));
  await complete(cib);
  expect((await settingsOf(cib)).meta).toEqual(['true', 'INFINITY', '1']);
  await cib.join(3);
  await complete(cib);
  expect((await settingsOf(cib)).meta).toEqual(['true', undefined, '1']);
  expect(await complete(cib)).toBe(false);
});

test('a storage clone that starts on the returning node does not restart the primary', async () => {
  const cib = await CibFile.protected();
  await cib.add('resources', STORAGE);
  await cib.settle();
  await cib.add('constraints', AFTER_STORAGE);
  await cib.join(2);
  expect(await cib.actions()).toContain('stop n1');
  await complete(cib);
  expect(await cib.actions()).toEqual(['start n2']);
});

test.for([2, 3])('a preference for the returning node %i stops no instance', async (id) => {
  const cib = await CibFile.protected();
  await cib.add('constraints', preferenceXml(`n${id}`) + preferenceXml('n1', '50000'));
  await cib.join(id);
  await complete(cib);
  expect(await cib.actions()).toEqual([`start n${id}`]);
});

test.for([
  ['a preference', preferenceXml('n2'), []],
  ['a move', preferenceXml('n2', 'INFINITY', 'Promoted'), []],
  ['a ban of the Promoted role', preferenceXml('n1', '-INFINITY', 'Promoted'), []],
  ['a ban', preferenceXml('n1', '-INFINITY'), ['stop n1']],
] as const)('%s still switches the guest over', async ([, constraint, stop]) => {
  const cib = await CibFile.protected();
  await complete(cib);
  await cib.add('constraints', constraint);
  expect(await cib.actions()).toEqual(['demote n1', ...stop, 'promote n2']);
});
