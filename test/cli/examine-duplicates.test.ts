import { expect, test } from 'vitest';
import { examineDuplicates } from '../../src/cli/examine-duplicates.js';
import { parseXml } from '../../src/common/xml.js';

test('doctor reports a sync port that two VMs use on the same addresses', async () => {
  const vm = (id: string, port: number, suffix: string) => `<primitive id="${id}" provider="kemari" type="vm">
    <instance_attributes>
      <nvpair name="config" value="/nonexistent.xml"/>
      <nvpair name="sync_port" value="${port}"/>
      <nvpair name="migration_network_suffix" value="${suffix}"/>
    </instance_attributes>
  </primitive>`;
  const vms = [vm('a', 7900, '-x'), vm('b', 7901, '-x'), vm('c', 7900, '-y'), vm('d', 7900, '-x')];
  expect(await examineDuplicates(parseXml(`<cib>${vms.join('')}</cib>`))).toMatchObject([
    { about: 'resource d', says: 'the VM a also has the sync port 7900, so only one can start on a node' },
  ]);
});
