import { execa } from 'execa';
import { expect } from 'vitest';
import { decideWaitingDemote, localAction } from '../../src/fencing/scheduled-steps.js';
import { endPostponement, postpone, postponementOf } from '../../src/pacemaker/postponement.js';
import { simulate } from '../../src/pacemaker/simulate.js';
import { AFTER_STORAGE, CibFile, preferenceXml, STORAGE, testWithPacemaker } from '../fixtures/cib-file.js';
import { withFailedMonitor } from '../fixtures/timed-out.js';

const MINUTE_MS = 60_000;
const standby = (node: string, value = 'on') => execa('crm_standby', ['--node', node, '--update', value]);
const pcs = ({ path }: CibFile, line: string) =>
  execa('pcs', ['-f', path, ...line.split(' ')], { env: { CIB_file: undefined } });

/** vm1 starts after `fs`. Its primary n1 is in standby, and n3 has an instance without a replica. */
async function standbyWithStorage(): Promise<CibFile> {
  const file = await CibFile.protected();
  await file.add('resources', STORAGE);
  await file.join(3);
  await file.settle();
  await file.add('constraints', AFTER_STORAGE);
  await standby('n1');
  return file;
}

const shutDown = (file: CibFile, id: number) =>
  file.edit((xml) =>
    xml
      .replace(
        new RegExp(`(<node_state id="${id}"[^]*?)<transient_attributes[^]*?</transient_attributes>`),
        '$1',
      )
      .replace(
        new RegExp(`<node_state id="${id}"[^>]*>`),
        `$&<transient_attributes id="${id}"><instance_attributes id="t${id}"><nvpair id="s${id}" name="shutdown" value="1"/></instance_attributes></transient_attributes>`,
      ),
  );

async function stops(node: string): Promise<string[]> {
  const next = await simulate(MINUTE_MS);
  return ['fs', 'vm1'].filter((resource) => localAction(next, { resource, node }, 'stop'));
}

testWithPacemaker(
  'the guest and its storage keep running until the last postponement has ended',
  async () => {
    const file = await standbyWithStorage();
    await postpone('vm1', 'n1', MINUTE_MS);
    expect(await stops('n1')).toEqual([]);
    await postpone('a-vm1', 'n1', MINUTE_MS);
    await endPostponement('vm1');
    expect(await stops('n1')).toEqual([]);
    await endPostponement('a-vm1');
    expect(await stops('n1')).toEqual(['fs', 'vm1']);
    await endPostponement('a-vm1');
    expect(await file.text()).not.toContain('kemari-postpone');
  },
);

testWithPacemaker('another node stops its resources during a postponement', async () => {
  const file = await standbyWithStorage();
  await postpone('vm1', 'n1', MINUTE_MS);
  await shutDown(file, 3);
  expect([await stops('n1'), await stops('n3')]).toEqual([[], ['fs', 'vm1']]);
});

testWithPacemaker('an expired postponement holds nothing, and another node can begin one', async () => {
  const file = await standbyWithStorage();
  await postpone('vm1', 'n1', -MINUTE_MS);
  expect(postponementOf(await file.read(), 'vm1')).toBe('expired');
  expect(await stops('n1')).toEqual(['fs', 'vm1']);
  await postpone('vm1', 'n2', MINUTE_MS);
  expect(postponementOf(await file.read(), 'vm1')).toBe('active');
});

testWithPacemaker('the settings that the administrator makes meanwhile outlast a postponement', async () => {
  const file = await standbyWithStorage();
  await postpone('vm1', 'n2', MINUTE_MS);
  await pcs(file, 'resource meta fs-clone interleave=true');
  await pcs(file, 'node attribute n2 rack=7');
  await execa('crm_attribute', ['--node', 'n2', '--name', 'maintenance', '--update', 'true']);
  await endPostponement('vm1');
  const text = await file.text();
  expect(text).toMatch(/id="fs-clone-[^"]*" name="interleave" value="true"/);
  expect(text).toContain('name="rack" value="7"');
  expect(text).toContain('name="maintenance" value="true"');
  expect(postponementOf(await file.read(), 'vm1')).toBeUndefined();
});

const banOfN1 = async (file: CibFile) => {
  await standby('n1', 'off');
  await file.add('constraints', preferenceXml('n1', '-INFINITY'));
};

testWithPacemaker.for<[string, (file: CibFile) => Promise<unknown>, string]>([
  ['a standby', () => Promise.resolve(), 'wait'],
  ['a ban', banOfN1, 'wait'],
  ['the end of the standby', () => standby('n1', 'off'), 'postpone'],
  ['the shutdown of another node', (file) => shutDown(file, 3), 'postpone'],
  ['the postponement of another VM', () => postpone('vm2', 'n1', MINUTE_MS), 'postpone'],
  ['a failure of the target', (file) => file.edit((xml) => withFailedMonitor(xml, 'n2', 0)), 'postpone'],
  ['the shutdown of the primary', (file) => shutDown(file, 1), 'demote'],
  ['a disabled VM', (file) => file.follow('pcs resource meta vm1-clone target-role=Stopped'), 'demote'],
])('a waiting demote with %s', async ([, change, expected]) => {
  await change(await standbyWithStorage());
  const next = await simulate(MINUTE_MS, 'vm1_demote_0@n1');
  expect(decideWaitingDemote(next, { resource: 'vm1', node: 'n1' })).toBe(expected);
});
