import { expect, test } from 'vitest';
import { parseXml } from '../../src/common/xml.js';
import { nonPowerFenceAgent } from '../../src/pacemaker/power-fencing.js';

const device = (id: string, type: string) => `<primitive id="${id}" class="stonith" type="${type}"/>`;
const levelOf = (target: string) => (index: number, devices: string) =>
  `<fencing-level id="l" ${target} index="${index}" devices="${devices}"/>`;
const [first, second] = [levelOf('target="n1"'), levelOf('target="n2"')];
const both = (index: number, devices: string) => first(index, devices) + second(index, devices);
const NODES = '<nodes><node id="1" uname="n1"/><node id="2" uname="n2"/></nodes>';
const SWITCH = device('switch', 'fence_ipmilan');
const STORAGE = device('storage', 'fence_scsi');

test.each([
  ['power alone', SWITCH, undefined],
  ['storage alone', STORAGE, 'fence_scsi'],
  ['power or storage', SWITCH + STORAGE, 'fence_scsi'],
  ['power and storage in one level', SWITCH + STORAGE + both(1, 'storage,switch'), undefined],
  ['a combined level for only one node', SWITCH + STORAGE + first(1, 'storage,switch'), 'fence_scsi'],
  [
    'a combined level for one node and power for the other',
    SWITCH + STORAGE + first(1, 'storage,switch') + second(1, 'switch'),
    undefined,
  ],
  ['power, with an unused storage device', SWITCH + STORAGE + both(1, 'switch'), undefined],
  ['storage if power fails', SWITCH + STORAGE + both(1, 'switch') + second(2, 'storage'), 'fence_scsi'],
  [
    'a combined level with a target pattern',
    SWITCH + STORAGE + levelOf('target-pattern="n.*"')(1, 'storage,switch'),
    'fence_scsi',
  ],
  ['a resource of that name', '<primitive id="a" class="ocf" type="fence_scsi"/>', undefined],
])('hosts are fenced by %s', (_, inside, nonPowerAgent) => {
  expect(nonPowerFenceAgent(parseXml(`<cib>${NODES}${inside}</cib>`))).toBe(nonPowerAgent);
});
