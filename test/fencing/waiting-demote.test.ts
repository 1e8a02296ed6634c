// The decisions of a waiting demote, on the transitions of the real scheduler.
import { rename } from 'node:fs/promises';
import { readFile } from 'node:fs/promises';
import { execa } from 'execa';
import { expect } from 'vitest';
import { localAction } from '../../src/fencing/scheduled-steps.js';
import {
  decideWaitingDemote,
  heldActions,
  type WaitEvidence,
  type WaitStep,
} from '../../src/fencing/waiting-demote.js';
import { withoutOwnMaintenance } from '../../src/pacemaker/node-maintenance.js';
import type { PendingAction } from '../../src/pacemaker/pending-actions.js';
import { simulate, transitionAfter } from '../../src/pacemaker/simulate.js';
import { AFTER_STORAGE, CibFile, preferenceXml, STORAGE, testWithPacemaker } from '../fixtures/cib-file.js';
import { withFailedMonitor } from '../fixtures/timed-out.js';

type Change = (file: CibFile) => Promise<unknown>;

const MINUTE_MS = 60_000;
const INSTANCE = { resource: 'vm1', node: 'n1' };
const standby = (node: string, value = 'on') => execa('crm_standby', ['--node', node, '--update', value]);
const setAttribute = (node: string, lifetime: string, name: string, value: string) =>
  execa('crm_attribute', ['--node', node, '--lifetime', lifetime, '--name', name, '--update', value]);

/** vm1 starts after `fs`. Its primary n1 is in standby, and the other nodes have instances without a replica. */
async function standbyWithStorage(nodes: 2 | 3 = 3): Promise<CibFile> {
  const file = await CibFile.protected();
  // Pacemaker has moved the fence devices before the wait.
  await file.edit((xml) =>
    xml
      .replace(/<primitive id="fence-[^]*?<\/primitive>/g, '')
      .replace(/<rsc_location [^>]*rsc="fence-[^>]*>/g, '')
      .replace(/<lrm_resource id="fence-[^]*?<\/lrm_resource>/g, ''),
  );
  await file.add('resources', `${STORAGE}<primitive id="fence" class="stonith" type="fence_lab"/>`);
  await file.add('constraints', '<rsc_location id="fence-on" rsc="fence" node="n1" score="-INFINITY"/>');
  if (nodes === 3) await file.join(3);
  await file.settle();
  await file.add('constraints', AFTER_STORAGE);
  await file.setScore('n2', '-INFINITY');
  await standby('n1');
  return file;
}

async function decide(
  evidence: Partial<WaitEvidence> | 'overdue' = {},
  pending: readonly PendingAction[] = [],
): Promise<WaitStep> {
  const next = await simulate(MINUTE_MS, 'vm1_demote_0@n1');
  const held = heldActions(next, INSTANCE, pending);
  return decideWaitingDemote(next, INSTANCE, {
    ...{ held, overdue: [], has_begun: true, is_joining: false, is_early: false },
    ...(evidence === 'overdue' ? { overdue: held.gated } : evidence),
  });
}

async function stops(node: string): Promise<string[]> {
  const next = await simulate(MINUTE_MS);
  return ['fs', 'vm1'].filter((resource) => localAction(next, { resource, node }, 'stop'));
}

const shutDown = (node: string) => () => setAttribute(node, 'reboot', 'shutdown', '1');
const disable: Change = (file) => file.follow('pcs resource meta vm1-clone target-role=Stopped');
const banOfN1: Change = async (file) => {
  await standby('n1', 'off');
  await file.add('constraints', preferenceXml('n1', '-INFINITY'));
};
const fenceN2: Change = (file) =>
  file.edit((xml) =>
    xml.replace(
      /<node_state id="2"[^]*?<\/node_state>/,
      '<node_state id="2" uname="n2" in_ccm="false" crmd="offline" join="down" expected="down"/>',
    ),
  );
const SERVICE = '<primitive id="service" class="ocf" provider="pacemaker" type="Dummy"/>';

testWithPacemaker('the transient maintenance holds only its node, whatever the permanent value', async () => {
  await standbyWithStorage();
  await setAttribute('n1', 'forever', 'maintenance', 'off');
  expect(await stops('n1')).toEqual(['fs', 'vm1']);
  await setAttribute('n1', 'reboot', 'maintenance', 'y');
  await shutDown('n3')();
  expect([await stops('n1'), await stops('n3')]).toEqual([[], ['fs', 'vm1']]);
});

testWithPacemaker.for<[string, Change, WaitStep]>([
  ['a standby', () => Promise.resolve(), 'wait'],
  ['a ban', banOfN1, 'wait'],
  ['the end of the standby', () => standby('n1', 'off'), 'stay'],
  ['the shutdown of another node', shutDown('n3'), 'postpone'],
  ['the standby of another node', () => standby('n3'), 'postpone'],
  ['the postponement of another VM', () => setAttribute('n1', 'reboot', 'maintenance', 'y'), 'postpone'],
  ['a failure of the target', (file) => file.edit((xml) => withFailedMonitor(xml, 'n2', 0)), 'postpone'],
  ['a new resource', (file) => file.add('resources', SERVICE), 'postpone'],
  ['a new parameter', () => execa('crm_resource', ['-r', 'vm1', '-p', 'resync_rate', '-v', '4']), 'postpone'],
  ['the shutdown of the primary', shutDown('n1'), 'demote'],
  ['a disabled VM', disable, 'demote'],
])('a waiting demote with %s', async ([, change, expected]) => {
  await change(await standbyWithStorage());
  expect(await decide()).toBe(expected);
});

testWithPacemaker('a node that joins needs a postponement', async () => {
  await standbyWithStorage();
  expect(await decide({ is_joining: true })).toBe('postpone');
});

const both =
  (first: Change, second: Change): Change =>
  (file) =>
    first(file).then(() => second(file));
const failStart: Change = async ({ path }) => {
  await execa('crm_simulate', [
    '-x',
    path,
    '--op-inject',
    'fs_start_0@n2=1',
    '--save-input',
    `${path}.failed`,
  ]);
  await rename(`${path}.failed`, path);
  await setAttribute('n2', 'reboot', 'fail-count-fs#start_0', 'INFINITY');
};

const loseGateway: Change = async (file) => {
  await setAttribute('n1', 'reboot', 'pingd', '1');
  await file.add(
    'constraints',
    `<rsc_location id="gateway" rsc="vm1-clone"><rule id="gateway-rule" score="-INFINITY">
    <expression id="gateway-lost" attribute="pingd" operation="not_defined"/></rule></rsc_location>`,
  );
};
const needTicket =
  (...steps: string[]): Change =>
  async (file) => {
    await file.add('constraints', '<rsc_ticket id="site" rsc="vm1-clone" ticket="site" loss-policy="stop"/>');
    for (const step of steps) await execa('crm_ticket', ['--ticket', 'site', step, '--force']);
  };

testWithPacemaker.for<[string, Change, boolean]>([
  ['is fenced', fenceN2, true],
  ['is in standby', () => standby('n2'), true],
  ['stops Pacemaker', shutDown('n2'), true],
  ['cannot start its storage', failStart, true],
  ['is banned', (file) => file.add('constraints', preferenceXml('n2', '-INFINITY')), true],
  ['has lost its gateway', loseGateway, true],
  ['is fenced, and the site holds its ticket', both(fenceN2, needTicket('--grant')), true],
  ['is fenced, and the site has lost its ticket', both(fenceN2, needTicket('--revoke')), false],
  ['is fenced, and the ticket is in standby', both(fenceN2, needTicket('--grant', '--standby')), false],
  ['is fenced, and the VM is disabled', both(fenceN2, disable), false],
  [
    'is fenced, and the quorum is lost',
    both(fenceN2, (file) => file.edit((xml) => xml.replace('have-quorum="1"', 'have-quorum="0"'))),
    false,
  ],
  [
    'must stop all resources',
    () => execa('crm_attribute', ['-n', 'stop-all-resources', '-v', 'true']),
    false,
  ],
])('whether the guest keeps waiting if its only target %s', async ([, change, isKept]) => {
  await change(await standbyWithStorage(2));
  expect((await decide()) !== 'demote').toBe(isKept);
  // A guest that has not begun to wait shuts down, as after `pcs node standby --all`.
  expect(await decide({ has_begun: false })).toBe('demote');
});

testWithPacemaker('the start of a returning target needs one postponement', async () => {
  const file = await standbyWithStorage(2);
  await standby('n1', 'off');
  await standby('n2');
  await file.settle();
  await standby('n1');
  await standby('n2', 'off');
  const started = [{ resource: 'fence', operation: 'start', node: 'n2' }];
  expect([await decide({}, started), await decide('overdue', started)]).toEqual(['postpone', 'wait']);
});

/** The promotable clone `vm2` runs on `primary`, and is then banned from that role there. */
async function withMoveOfVm2(primary: string): Promise<void> {
  const file = await standbyWithStorage(2);
  await standby('n1', 'off');
  await file.add(
    'resources',
    `<clone id="vm2-clone"><meta_attributes id="vm2-meta"><nvpair id="vm2-promotable" name="promotable" value="true"/></meta_attributes>
    <primitive id="vm2" class="ocf" provider="kemari" type="vm"/></clone>`,
  );
  for (const node of ['n1', 'n2'])
    await setAttribute(node, 'reboot', 'master-vm2', node === primary ? '9' : '5');
  await file.settle();
  await banOfN1(file);
  await file.add(
    'constraints',
    `<rsc_location id="move" rsc="vm2-clone" node="${primary}" role="Promoted" score="-INFINITY"/>`,
  );
}

testWithPacemaker('the move of another VM from this node gets a postponement', async () => {
  await withMoveOfVm2('n1');
  expect([await decide({ is_early: true }), await decide()]).toEqual(['wait', 'postpone']);
});

testWithPacemaker('two demotes that wait do not keep postponing themselves for each other', async () => {
  await withMoveOfVm2('n1');
  expect(await decide('overdue', [{ resource: 'vm2', operation: 'demote', node: 'n1' }])).toBe('wait');
});

testWithPacemaker("only the administrator's maintenance keeps another VM from this node", async () => {
  await withMoveOfVm2('n2');
  const promotes = async (lifetime: string, value: string) => {
    await setAttribute('n1', lifetime, 'maintenance', value);
    const graph = await transitionAfter(withoutOwnMaintenance);
    return localAction(graph, { resource: 'vm2', node: 'n1' }, 'promote') !== undefined;
  };
  expect(await promotes('reboot', 'true')).toBe(false);
  expect(await promotes('reboot', 'y')).toBe(true);
  expect(await promotes('forever', 'y')).toBe(false);
});

testWithPacemaker('the upgrade step deletes the maintenance that release 0.8.0 has left', async () => {
  await CibFile.protected();
  const set = `<instance_attributes id="kemari-postpone-vm1" score="INFINITY">
    <nvpair id="kemari-postpone-vm1-maintenance" name="maintenance" value="yes"/></instance_attributes>`;
  await execa('cibadmin', ['--modify', '--scope', 'nodes', '--xml-text', `<node id="1">${set}</node>`]);
  const inMaintenance = async () => (await simulate(MINUTE_MS)).outcome.nodes.some((one) => one.maintenance);
  expect(await inMaintenance()).toBe(true);
  const [, step = ''] = /`(.*kemari-postpone-.*)`/.exec(await readFile('docs/upgrading.md', 'utf8')) ?? [];
  await execa('bash', ['-c', step]);
  expect(await inMaintenance()).toBe(false);
});
