import { expect, test } from 'vitest';
import { parseCpuList } from '../../src/common/cpu-list.js';
import { disk, FILE, least, noticesOf, withDevices } from './domains.js';
import { machineOf } from './spec-of.js';
import { readDomain } from '../fixtures/read-domain.js';

const tuned = (xml: string, vcpu = '<vcpu>3</vcpu>') => least.replace('<vcpu>1</vcpu>', vcpu + xml);

test.for([
  ['1-4,^3,6', [1, 2, 4, 6]],
  [' 2 - 3, 0 ', [0, 2, 3]],
  ['1023', [1023]],
  ...['', '1024', '3-1', '1,^1', 'a', '1,', '-1', '0-99999999999'].map((text) => [text, undefined] as const),
] as const)('the CPU list "%s"', ([text, cpus]) => {
  expect(parseCpuList(text)).toEqual(cpus);
});

test('pins, schedulers, shares and locked memory are read, and cpuset is the default pin', () => {
  const xml = tuned(
    `<cputune>
      <vcpupin vcpu='1' cpuset='5'/><emulatorpin cpuset='0-1'/><shares>2048</shares>
      <vcpusched vcpus='0-1' scheduler='fifo' priority='3'/><emulatorsched scheduler='batch'/>
    </cputune><memoryBacking><locked/></memoryBacking>`,
    "<vcpu placement='static' cpuset='2-3'>3</vcpu>",
  );
  const scheduler = { policy: 'fifo', priority: 3 };
  expect(readDomain(xml, FILE).host_tuning).toEqual({
    vcpus: [{ cpus: [2, 3], scheduler }, { cpus: [5], scheduler }, { cpus: [2, 3] }],
    emulator: { cpus: [0, 1], scheduler: { policy: 'batch', priority: 0 } },
    cpu_shares: 2048,
    locks_memory: true,
  });
  expect(noticesOf(xml)).toEqual(noticesOf(tuned('<cputune/>')));
});

test.for(['vcpusched', 'emulatorsched'])('<%s> stays below the priority of sbd and Corosync', (name) => {
  const vcpus = name === 'vcpusched' ? "vcpus='0'" : '';
  const xml = tuned(`<cputune><${name} ${vcpus} scheduler='fifo' priority='99'/></cputune>`);
  const { vcpus: [vcpu] = [], emulator } = readDomain(xml, FILE).host_tuning ?? {};
  expect(vcpu?.scheduler ?? emulator?.scheduler).toEqual({ policy: 'fifo', priority: 98 });
  expect(noticesOf(xml)).toContain('top-priority');
});

test.for([
  ['', 'strict'],
  ["mode='restrictive' placement='static'", 'strict'],
  ["mode='preferred'", 'preferred'],
  ["mode='interleave'", 'interleave'],
] as const)('<numatune> with "%s" has the mode %s', ([attributes, mode]) => {
  const xml = tuned(`<numatune><memory ${attributes} nodeset='0-2,^1'/></numatune>`);
  expect(readDomain(xml, FILE).host_tuning?.numa).toEqual({ mode, nodes: [0, 2] });
  expect(noticesOf(xml)).toEqual(noticesOf(tuned('<cputune/>')));
});

test.for([
  ['off', true],
  ['on', undefined],
] as const)("dumpCore='%s' reaches the engine", ([value, omits]) => {
  const xml = least.replace('<memory', `<memory dumpCore='${value}'`);
  expect(machineOf(xml).host_tuning?.omits_ram_from_dumps).toBe(omits);
});

test.for([
  ["<numatune><memory nodeset='x'/></numatune>", 'invalid-tuning'],
  ["<numatune><memory mode='near' nodeset='0'/></numatune>", 'invalid-tuning'],
  ["<numatune><memory mode='strict' placement='auto'/></numatune>", 'host-tuning'],
  ["<numatune><memnode cellid='0' mode='strict' nodeset='0'/></numatune>", 'host-tuning'],
  ["<cputune><vcpupin vcpu='0' cpuset='x'/></cputune>", 'invalid-tuning'],
  ["<cputune><vcpusched vcpus='0' scheduler='rr'/></cputune>", 'invalid-tuning'],
  ['<cputune><shares>many</shares></cputune>', 'invalid-tuning'],
  ['<cputune><quota>5000</quota></cputune>', 'host-tuning'],
  ['<memoryBacking><hugepages/></memoryBacking>', 'memory-backing'],
] as const)('%s is ignored with a notice', ([xml, feature]) => {
  expect(readDomain(tuned(xml), FILE).host_tuning).toBeUndefined();
  expect(noticesOf(tuned(xml))).toContain(feature);
});

test.for([
  ["error_policy='stop'", { stop_on_read: true, stop_on_write: true }],
  ["error_policy='stop' rerror_policy='report'", { stop_on_read: false, stop_on_write: true }],
  ["error_policy='enospace' rerror_policy='stop'", { stop_on_read: true, stop_on_write: false }],
  ["error_policy='ignore'", undefined],
] as const)('a disk with %s', ([attributes, policy]) => {
  const xml = withDevices(disk('vda', `<driver ${attributes}/>`));
  expect(readDomain(xml, FILE).disks[0]?.error_policy).toEqual(policy);
  expect(noticesOf(xml).includes('error-policy')).toBe(policy === undefined);
});
