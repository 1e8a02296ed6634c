import { execa } from 'execa';
import { expect } from 'vitest';
import { idOf } from '../../src/pacemaker/resources.js';
import { endPostponement, postpone, resourcesToHold } from '../../src/pacemaker/postponement.js';
import { AFTER_STORAGE, CibFile, STORAGE, testWithPacemaker } from '../fixtures/cib-file.js';

const MINUTE_MS = 60_000;
const order = (first: string, then: string) =>
  `<rsc_order id="${first}-${then}" first="${first}-clone" then="${then}-clone"/>`;

/** Two VMs start after `fs`, which starts after `dlm`. `app` starts after vm1. The primary is in standby. */
async function standbyWithStorage(): Promise<CibFile> {
  const file = await CibFile.protected();
  const other =
    '<clone id="a-vm1-clone"><primitive id="a-vm1" class="ocf" provider="kemari" type="vm"/></clone>';
  await file.add(
    'resources',
    ['fs', 'dlm', 'app'].map((id) => STORAGE.replaceAll('fs', id)).join('') + other,
  );
  await file.settle();
  await file.add(
    'constraints',
    AFTER_STORAGE + order('dlm', 'fs') + order('fs', 'a-vm1') + order('vm1', 'app'),
  );
  await execa('crm_standby', ['--node', 'n1', '--update', 'on']);
  return file;
}

async function stops({ path }: CibFile): Promise<string[]> {
  const { stdout } = await execa('crm_simulate', ['--simulate', '--xml-file', path]);
  return (stdout.match(/(?<=action: )(?:vm1|fs|dlm|app)(?= +stop on n1)/g) ?? []).sort();
}

testWithPacemaker('the storage keeps running until the last postponement has ended', async () => {
  const file = await standbyWithStorage();
  await postpone('vm1', MINUTE_MS);
  expect(await stops(file)).toEqual(['app']);
  await postpone('a-vm1', MINUTE_MS);
  await endPostponement('vm1');
  expect(await stops(file)).toEqual(['app', 'vm1']);
  await endPostponement('a-vm1');
  expect(await stops(file)).toEqual(['app', 'dlm', 'fs', 'vm1']);
  await endPostponement('a-vm1');
  expect(await file.text()).not.toContain('kemari-postpone');
});

testWithPacemaker('an expired postponement holds nothing, and can be renewed after a change', async () => {
  const file = await standbyWithStorage();
  await postpone('vm1', -MINUTE_MS);
  expect(await stops(file)).toEqual(['app', 'dlm', 'fs', 'vm1']);
  await file.edit((xml) => xml.replace('<constraints>', `$&${order('dlm', 'vm1')}`));
  await postpone('vm1', MINUTE_MS);
  expect(await stops(file)).toEqual(['app']);
});

testWithPacemaker('another VM stays managed', async () => {
  const file = await standbyWithStorage();
  await file.add('constraints', order('a-vm1', 'vm1'));
  expect(resourcesToHold(await file.read(), 'vm1').map(idOf)).toEqual(['vm1-clone', 'fs-clone', 'dlm-clone']);
});
