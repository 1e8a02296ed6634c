// The guest has booted from the blank disk before the operator sets disk_mode=replicated.
import { expect, onTestFinished, test } from 'vitest';
import { domainXml, writeDomain } from '../lab/kemari/domain.js';
import { Traffic } from '../lab/traffic/traffic.js';
import { waitFor } from '../lab/wait-for.js';
import { ProtectedGuest } from './protected-guest.js';

const WAIT = { timeout_ms: 120_000, interval_ms: 500 };
const IMAGE = '/var/lib/vm1.img';

test('a late disk_mode=replicated does not copy the blank disk over the data', async () => {
  const guest = await ProtectedGuest.hosts();
  const { lab } = guest;
  onTestFinished(async ({ task }) => {
    const keepLogs = task.result?.state === 'fail';
    await lab.down({ keepLogs });
    if (keepLogs) console.error(`the node logs are in ${lab.run}`);
  });
  const shell = (node: string, line: string) => lab.node(node).run(['sh', '-ec', line], WAIT);
  await shell('n1', `printf data >${IMAGE}`);
  for (const node of lab.nodes) await shell(node, `truncate -s 16M ${IMAGE}`);
  await writeDomain(lab, 'vm1', domainXml({ disk: { source: IMAGE } }));
  await shell('n1', 'pcs resource create vm1 ocf:kemari:vm promotable --disabled');
  await shell('n1', 'pcs resource ban vm1-clone n1 --promoted; pcs resource enable vm1-clone');
  await guest.promotedOn('n2');
  // A guest that is still booting would miss the power button, and its stop would wait for the timeout.
  const traffic = await Traffic.start(lab, { address: guest.address });
  await traffic.stop();
  await shell('n1', 'pcs resource disable vm1-clone --wait; pcs resource clear vm1-clone');
  await shell('n1', 'pcs resource update vm1 disk_mode=replicated; pcs resource enable vm1-clone');
  const explain = () => lab.exec('n2', ['kemari', 'fence-peer', 'vm1', '--dry-run']);
  await waitFor(
    'n2 to refuse the boot',
    async () => (await explain()).stdout.includes('disks are blank'),
    WAIT,
  );

  await shell('n2', 'pcs resource disable vm1-clone --wait; rm -r /var/lib/kemari/vm1');
  if ((await guest.claim('n2')) !== undefined) await shell('n2', 'pcs constraint remove kemari-claim-vm1');
  await shell('n2', 'pcs resource enable vm1-clone');
  expect(await guest.protected()).toBe('n1');
  for (const node of lab.nodes) expect(await shell(node, `head -c 4 ${IMAGE}`)).toBe('data');
});
