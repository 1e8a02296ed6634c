// Replays the history of a refresh as the controller writes it, and asks the real scheduler what follows.
import { execa } from 'execa';
import { assert, expect } from 'vitest';
import { descendants } from '../../../src/common/xml.js';
import { idOf } from '../../../src/pacemaker/resources.js';
import { mendProbeRecord, nextProbeStep } from '../../../src/pacemaker/workarounds/probe-record.js';
import { CibFile, testWithPacemaker as test } from '../../fixtures/cib-file.js';

const KEY = '3:9:7:982b76cf-bf32-4be4-b887-b27e0996d252';
/** The digests of the fixture's parameters, and of no parameters. */
const DIGEST = 'op-digest="441585953882320a4772a8100931ea6c"';
const RESTART = 'op-force-restart="" op-restart-digest="f2317cad3d54cec5d7d7aa7d0bf35cf8"';

const probe = (id: string, status: number, code: number, extra = '') =>
  `<lrm_rsc_op id="vm1_${id}_0" operation_key="vm1_monitor_0" operation="monitor" crm_feature_set="3.16.1" transition-key="${KEY}"
    transition-magic="${status}:${code};${KEY}" on_node="n1" call-id="${status === 0 ? 30 : -1}" rc-code="${code}" op-status="${status}"
    interval="0" last-rc-change="1796009540" ${DIGEST} ${extra}/>`;
const PENDING = probe('last', -1, 193, RESTART);
const RESULT = probe('last_failure', 0, 8) + probe('last', 0, 8, RESTART);
const HISTORY = /(<lrm_resource id="vm1"[^>]*>)[\s\S]*?(?=<\/lrm_resource>)/;

/** Replaces the history on n1, as a refresh or a join does. */
const rewrite = (cib: CibFile, records: string) => cib.edit((xml) => xml.replace(HISTORY, `$1${records}`));

/** Merges records into the history on n1, as the controller does with a result. */
async function merge(records: string): Promise<void> {
  const xpath = "//node_state[@uname='n1']//lrm_resource[@id='vm1']";
  await execa('cibadmin', [
    '--modify',
    '--xpath',
    xpath,
    '--xml-text',
    `<lrm_resource id="vm1">${records}</lrm_resource>`,
  ]);
}

async function monitorRecord(cib: CibFile): Promise<string> {
  return (/<lrm_rsc_op id="vm1_monitor_5000"[^>]*>/.exec(await cib.text())?.[0] ?? '').replace(
    'call-id="19"',
    'call-id="31"',
  );
}

const update = (cib: CibFile) =>
  cib.add(
    'primitive',
    '<instance_attributes id="more"><nvpair id="level" name="log_level" value="debug"/></instance_attributes>',
  );
const onPrimary = async (cib: CibFile) => (await cib.actions()).filter((action) => action.endsWith(' n1'));

test('without help, an update after a refresh restarts the primary', async () => {
  const cib = await CibFile.protected();
  await rewrite(cib, RESULT);
  await update(cib);
  expect(await onPrimary(cib)).toContain('stop n1');
});

test('an update that arrives while the probe runs causes a reload', async () => {
  const cib = await CibFile.protected();
  await rewrite(cib, PENDING);
  expect(await mendProbeRecord('vm1', 'n1', true)).toBe('prepare');
  await update(cib);
  await merge(RESULT);
  expect(await onPrimary(cib)).toEqual(['reload-agent n1']);
});

test('a lost digest is restored, and one reload follows the first monitor', async () => {
  const cib = await CibFile.protected();
  const monitor = await monitorRecord(cib);
  await rewrite(cib, RESULT);
  expect(await mendProbeRecord('vm1', 'n1', false)).toBe('repair');
  expect(await mendProbeRecord('vm1', 'n1', false)).toBe('wait');
  expect(await onPrimary(cib)).toEqual([]);
  await merge(monitor);
  expect(await mendProbeRecord('vm1', 'n1', false)).toBe('repair');
  expect(await onPrimary(cib)).toEqual(['reload-agent n1']);
});

/** Gives the secondary n2 the history after a refresh. Its monitor has the result `code`, or no record. */
async function refreshSecondary(cib: CibFile, code?: number): Promise<void> {
  const monitor = (await secondaryMonitor(cib))
    .replace(/call-id="\d+"/, 'call-id="31"')
    .replace('rc-code="0"', `rc-code="${code}"`);
  const probes = (probe('last_failure', 0, 0) + probe('last', 0, 0, RESTART)).replaceAll('"n1"', '"n2"');
  const history = new RegExp(`(?<=<node_state id="2"[\\s\\S]*)${HISTORY.source}`);
  await cib.edit((xml) => xml.replace(history, `$1${probes}${code === undefined ? '' : monitor}`));
}

const secondaryMonitor = async (cib: CibFile) =>
  /<lrm_rsc_op id="vm1_monitor_6000"[^>]*>/.exec(await cib.text())?.[0] ?? '';

test('a promotion in the transition of that reload cancels no monitor', async () => {
  const cib = await CibFile.protected();
  await refreshSecondary(cib, 0);
  await mendProbeRecord('vm1', 'n2', false);
  await cib.setScore('n2', '20000');
  expect(await cib.actions()).toEqual(['reload-agent n2', 'demote n1', 'promote n2']);
  const { stdout } = await execa('crm_simulate', ['--simulate', '--xml-file', cib.path]);
  expect(stdout).toMatch(/cancel=\d+ on n1/);
  expect(stdout).not.toMatch(/cancel=\d+ on n2/);
});

test('the record of a monitor with an unexpected result is not changed', async () => {
  const cib = await CibFile.protected();
  await refreshSecondary(cib, 190);
  expect(await mendProbeRecord('vm1', 'n2', false)).toBe('repair');
  expect(await secondaryMonitor(cib)).toContain('rc-code="190"');
  expect(await secondaryMonitor(cib)).not.toContain('kemari-reload-after-probe');
});

test('the request for the reload does not create the record of a monitor that was cancelled meanwhile', async () => {
  const cib = await CibFile.protected();
  await refreshSecondary(cib, 0);
  const history = descendants(await cib.read(), 'lrm_resource').findLast((one) => idOf(one) === 'vm1');
  assert(history);
  const step = nextProbeStep(history, 'n2', false);
  assert(step.kind === 'repair');
  expect(step.xml).toContain('vm1_monitor_6000');
  await refreshSecondary(cib);
  await execa('cibadmin', ['--modify', '--xpath', step.xpath, '--xml-text', step.xml], { reject: false });
  expect(await secondaryMonitor(cib)).toBe('');
});

test('the history stays untouched under a DC that would answer the edit with an election', async () => {
  const cib = await CibFile.protected();
  await cib.edit((xml) => xml.replace('value="2.1.5-', 'value="3.0.0-'));
  await rewrite(cib, RESULT);
  const before = await cib.text();
  expect(await mendProbeRecord('vm1', 'n1', false)).toBe('unsupported');
  expect(await cib.text()).toBe(before);
});

test('a prepared record that received no result is deleted', async () => {
  const cib = await CibFile.protected();
  await rewrite(cib, PENDING);
  await mendProbeRecord('vm1', 'n1', true);
  await merge(probe('last', 0, 7, RESTART));
  expect(await mendProbeRecord('vm1', 'n1', false)).toBe('delete');
  expect(await cib.text()).not.toContain('vm1_last_failure_0');
});

test.for(['n1', `it's "n9"`])('an ordinary or missing history on %s is left alone', async (node) => {
  const cib = await CibFile.protected();
  const before = await cib.text();
  expect(await mendProbeRecord('vm1', node, false)).toBe('done');
  expect(await cib.text()).toBe(before);
});
