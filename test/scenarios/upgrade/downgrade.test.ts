// An earlier release works with the files that the current release has left, and the reverse.
import { expect, test } from 'vitest';
import { createCommand } from '../../lab/kemari/resource.js';
import { setUpWitnesses } from '../../lab/kemari/witness.js';
import { startPcsd } from '../../lab/pcsd.js';
import { Traffic } from '../../lab/traffic/traffic.js';
import { WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { IMAGE, cutPower, rollingUpgrade, underLoad } from './procedure.js';
import { downgrade, engineRelease, install, startPrevious } from './releases.js';

const COMMAND = createCommand(RESOURCE, { disk_mode: 'replicated' });

test('a rolling downgrade to 0.5.0 keeps the guest running and protected', async (context) => {
  const guest = await startPrevious(context, '0.5.0', undefined, COMMAND);
  await underLoad(guest, async (settle) => {
    await rollingUpgrade(guest, settle, (node) => install(guest, node));
    await rollingUpgrade(guest, settle, (node) => downgrade(guest, node, '0.5.0'));
    for (const node of guest.lab.nodes) expect(await engineRelease(guest, node)).toBe('0.5.0');
    await cutPower(guest);
  });
  expect(await guest.coldBoots()).toBe(1);
});

test('a rolling downgrade of a tuned pair to 0.4.0 keeps the guest running and protected', async (context) => {
  const hosts = () => ProtectedGuest.hosts({ default_timers: true, qdevice: true, fence_duration_s: 10 });
  const guest = await startPrevious(context, '0.4.0', hosts, COMMAND);
  const { lab } = guest;
  const run = (command: string) => lab.node('n1').run(command.split(' '), { timeout_ms: 120_000 });
  await setUpWitnesses(lab);
  await startPcsd(lab);
  await underLoad(guest, async (settle) => {
    await rollingUpgrade(guest, settle, (node) => install(guest, node));
    await run('kemari tune --apply');
    await run(`pcs resource update ${RESOURCE} max_delay=2s`);
    await guest.armed();

    // The steps of "Downgrade to release 0.4.0" in docs/reference/older-releases.md.
    await run(`crm_resource --resource ${RESOURCE} --meta --force --delete-parameter requires`);
    await run(`crm_resource --resource ${RESOURCE} --force --delete-parameter failover_journal_mib`);
    await run(`crm_resource --resource ${RESOURCE} --force --delete-parameter max_delay`);
    await run('kemari status --wait');
    expect(await run('cibadmin --query --scope resources')).not.toMatch(/name="(?:requires|max_delay)"/);
    await rollingUpgrade(guest, settle, (node) => downgrade(guest, node, '0.4.0'));
    for (const node of lab.nodes) {
      expect(await engineRelease(guest, node)).toBe('0.4.0');
      await lab.node(node).run(['sh', '-c', 'rm -f /var/lib/kemari/*/lineage-generation']);
    }
    await cutPower(guest);
  });
  expect(await guest.coldBoots()).toBe(1);
});

test('the guest boots from a disk that was replaced and used during a downgrade to 0.3.0', async (context) => {
  const guest = await startPrevious(context, '0.3.0', undefined, COMMAND);
  const { lab } = guest;
  const pcs = (verb: string) =>
    lab.node('n1').run(['pcs', 'resource', verb, `${RESOURCE}-clone`, '--wait'], { timeout_ms: 120_000 });
  const installAll = () => Promise.all(lab.nodes.map((node) => install(guest, node)));
  const shutDown = async () => {
    await Traffic.guestIsUp(lab);
    await pcs('disable');
  };
  await shutDown();
  await installAll();
  await pcs('enable');
  await guest.protected();
  await Traffic.guestIsUp(lab);
  const verifier = await WriteVerifier.open(lab);
  await verifier.waitForEntries(5);
  await verifier.close();

  await shutDown();
  // The shutdown can include a switchover.
  const state = await lab.node('n1').run(['cat', `/var/lib/kemari/${RESOURCE}/state.json`]);
  const { owner } = JSON.parse(state) as { owner: string };
  for (const node of lab.nodes) await downgrade(guest, node, '0.3.0');
  await lab.node(owner).run(['sh', '-c', 'cp "$0" "$0.new" && mv "$0.new" "$0"', IMAGE]);
  await pcs('enable');
  await guest.promotedOn(owner);

  await shutDown();
  await installAll();
  await pcs('enable');
  await guest.promotedOn(owner);
  expect(await guest.coldBoots()).toBe(4);
});
