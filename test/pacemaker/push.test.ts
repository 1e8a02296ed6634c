// The real scheduler on a CIB from which a push has deleted the agent's settings.
import { expect } from 'vitest';
import { promote } from '../../src/actions/promote.js';
import { canOutweighSoleCopy } from '../../src/pacemaker/hazards.js';
import { keepsInstance } from '../../src/supervisor/operations/omitted-demote.js';
import { completeSettings } from '../../src/pacemaker/production-settings.js';
import { readResourceSettings } from '../../src/pacemaker/resource-settings.js';
import { vmResources } from '../../src/pacemaker/resources.js';
import { lacksReservation } from '../../src/pacemaker/sync-ports.js';
import { missingUtilization } from '../../src/pacemaker/utilization.js';
import {
  AFTER_STORAGE,
  CibFile,
  STORAGE,
  metaXml,
  preferenceXml,
  testWithPacemaker as test,
} from '../fixtures/cib-file.js';

async function needsTopScore(cib: CibFile): Promise<boolean> {
  const root = await cib.read();
  const vm = readResourceSettings(root, 'vm1');
  expect.assert(vm);
  return canOutweighSoleCopy(root, vm);
}

test('the top score replaces a stickiness that the operator has not declared', async () => {
  const cib = await CibFile.protected();
  expect(await needsTopScore(cib)).toBe(false);
  await cib.add('constraints', preferenceXml('n2'));
  await cib.join(2);
  expect(await needsTopScore(cib)).toBe(true);
  await cib.setScore('n1', '1000000');
  expect(await cib.actions()).toEqual(['start n2']);
  await completeSettings(await cib.read(), 'vm1');
  expect(await needsTopScore(cib)).toBe(true);
  await cib.edit((xml) => xml.replace('kemari-resource-stickiness', 'declared'));
  expect(await needsTopScore(cib)).toBe(false);
});

test('a failed promote restores on-fail, so that Pacemaker keeps the instance', async () => {
  const cib = await CibFile.protected();
  const failure = '--op-inject=vm1_promote_0@n1=1';
  expect(await cib.actions(failure)).toContain('stop n1');
  const env = {
    OCF_RESOURCE_INSTANCE: 'vm1',
    OCF_RESKEY_CRM_meta_on_node: 'n1',
    KEMARI_RUN_DIR: `${cib.path}.run`,
  };
  await expect(promote(env)).rejects.toThrow('start it before promoting it');
  expect(await cib.actions(failure)).not.toContain('stop n1');
});

test.for<[string, Parameters<CibFile['add']>[0], string, boolean]>([
  ['a ban of the other node', 'constraints', preferenceXml('n1', '-INFINITY'), true],
  ['a restart of both instances', 'constraints', AFTER_STORAGE, false],
  ['a disabled VM', 'clone', metaXml('off', { 'target-role': 'Stopped' }), false],
])('a stop learns whether its peer keeps running: %s', async ([, section, xml, expected]) => {
  const cib = await CibFile.protected();
  await cib.add('resources', STORAGE);
  await cib.add(section, xml);
  expect(await keepsInstance('vm1', 'n2', 30_000)).toBe(expected);
});

test.for([
  ['log_level', 'debug', true, ['cpu']],
  ['sync_port', '7800', false, ['cpu']],
  ['sync_address', 'n1:10.0.0.1:7800;n2:10.0.0.2:7800', false, ['cpu']],
  ['autoset_utilization_cpu', 'no', true, []],
] as const)(
  'with %s=%s, the reservation is missing: %s, and the utilization: %j',
  async ([name, value, ...missing]) => {
    const cib = await CibFile.protected();
    await cib.edit((xml) =>
      xml
        .replace(/name="sync_address" value="[^"]*"/, `name="${name}" value="${value}"`)
        .replace(/<nvpair [^>]*name="cpu"[^>]*>/, ''),
    );
    const root = await cib.read();
    const [vm] = vmResources(root);
    expect.assert(vm);
    const utilization = missingUtilization(vm, { vcpus: 2, memory_mib: 512 }).map(([attribute]) => attribute);
    expect([lacksReservation(root, vm), utilization]).toEqual(missing);
  },
);
