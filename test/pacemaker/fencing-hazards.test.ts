import { expect, test } from 'vitest';
import { parseXml } from '../../src/common/xml.js';
import { fencingHazards } from '../../src/pacemaker/fencing-hazards.js';
import { readFencingSettings } from '../../src/pacemaker/fencing-settings.js';

type Pairs = Record<string, string>;
const set = (name: string, pairs: Pairs) =>
  `<${name}>${Object.entries(pairs)
    .map(([key, value]) => `<nvpair name="${key}" value="${value}"/>`)
    .join('')}</${name}>`;
const device = (id: string, parameters: Pairs = {}, meta: Pairs = {}, agent = 'fence_apc') =>
  `<primitive id="${id}" class="stonith" type="${agent}">${set('instance_attributes', parameters)}${set('meta_attributes', meta)}</primitive>`;
const PDU = device('pdu', { pcmk_host_map: 'N1:1;n2:2' });

function reasons(
  devices: string,
  { properties = {}, failed = [] as string[], running = [] as string[] } = {},
) {
  const cib = parseXml(
    `<cib><crm_config>${set('cluster_property_set', properties)}</crm_config><nodes><node uname="n1"/></nodes>${devices}</cib>`,
  );
  const status = {
    failures: failed.map((id) => ({ operation: `${id}_start_0`, node: 'n2', exit_code: 1, exit_reason: '' })),
    instances: running.map((resource) => ({
      resource,
      role: 'Started',
      node: 'n2',
      failed: false,
      managed: true,
      pending: undefined,
    })),
  };
  return fencingHazards(readFencingSettings(cib), status, ['n1'])
    .map(({ reason, next_step }) => `${reason}; ${next_step}`)
    .join('\n');
}

test('a usable device is no hazard, even before it has started or after it has recovered', () => {
  expect(reasons(PDU)).toBe('');
  expect(reasons(`${PDU.replaceAll('primitive', 'template')}<primitive id="a" template="pdu"/>`)).toBe('');
  expect(reasons(PDU, { failed: ['pdu'], running: ['pdu'] })).toBe('');
  expect(reasons(PDU, { failed: ['pdu_2'] })).toBe('');
  expect(reasons(PDU + device('discovers'), { failed: ['pdu'] })).toBe('');
  expect(reasons(device('any', { pcmk_host_map: 'n2:2', pcmk_host_check: 'none' }))).toBe('');
});

test('the watchdog counts only for the nodes that it fences, and only if a fenced node resets', () => {
  const sbd = { 'have-watchdog': 'true', 'stonith-watchdog-timeout': '30' };
  const properties = { ...sbd, 'fence-reaction': 'panic' };
  const devices = device('ipmi', {}, {}, 'fence_ipmilan') + device('watchdog', {}, {}, 'fence_watchdog');
  const level = (id: string) => `<fencing-level target="n1" devices="${id}"/>`;
  const failed = ['ipmi'];
  expect(reasons('', { properties })).toBe('');
  expect(reasons(devices + level('ipmi') + level('watchdog'), { properties, failed })).toBe('');
  expect(reasons(devices + level('ipmi'), { properties, failed })).toMatch(/ipmi has failed/);
  expect(reasons('', { properties: sbd })).toMatch(/fence-reaction=panic$/);
  expect(reasons('', { properties: { 'have-watchdog': 'true' } })).toMatch(/^no device.*kemari doctor$/);
});

test('a node that cannot be fenced is a hazard', () => {
  expect(reasons(PDU + device('dump', {}, {}, 'fence_kdump'), { failed: ['pdu'] })).toMatch(/pdu has failed/);
  expect(reasons(PDU, { failed: ['pdu'] })).toMatch(/pdu has failed.*pcs stonith cleanup pdu$/);
  expect(reasons(device('pdu', {}, { 'target-role': 'Stopped' }))).toMatch(/pcs stonith enable pdu$/);
  expect(reasons(device('other', { pcmk_host_list: 'n2' }))).toMatch(/^no device can fence n1/);
  expect(reasons(PDU, { properties: { 'stonith-enabled': 'false' } })).toMatch(
    /turned off.*; run pcs property set/,
  );
  expect(reasons(device('san', {}, {}, 'fence_scsi'))).toMatch(/^fence_scsi does not power.*; add a level/);
});
