// Replays the history of a refresh as the controller writes it, and asks the real scheduler what follows.
import { execa } from 'execa';
import { expect } from 'vitest';
import { mendProbeRecord } from '../../../src/pacemaker/workarounds/probe-record.js';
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
