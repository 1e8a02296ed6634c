// Four nodes with a quorum device that release 0.4.0 has tuned.
import { expect, test } from 'vitest';
import type { Finding } from '../../../src/doctor/finding.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { setUpWitnesses } from '../../lab/kemari/witness.js';
import { QNETD_ADDRESS } from '../../lab/networks.js';
import { startPcsd } from '../../lab/pcsd.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { underLoad } from './procedure.js';
import { install, startPrevious } from './releases.js';

test('doctor reports the unsafe settings, and tune corrects them under the running guest', async (context) => {
  const guest = await startPrevious(
    context,
    '0.4.0',
    () => ProtectedGuest.hosts({ nodes: 4, default_timers: true, qdevice: true }),
    createCommand(RESOURCE, { disk_mode: 'replicated' }),
  );
  const { lab } = guest;
  const run = (...command: string[]) => lab.node('n1').run(command);
  const findings = async () =>
    (JSON.parse((await lab.exec('n1', ['kemari', 'doctor', '--json'])).stdout) as Finding[])
      .filter(({ about }) => /^(?:quorum loss|tuning of)/.test(about))
      .map(({ about, verdict }) => `${about}: ${verdict}`);
  await run('pcs', 'resource', 'defaults', 'update', 'migration-threshold=3');
  await setUpWitnesses(lab);
  await startPcsd(lab);
  await underLoad(guest, async () => {
    await run('kemari', 'tune', '--apply');
    await guest.armed();
    // After an update in place, the new commands work with the old supervisors.
    for (const node of lab.nodes) await install(guest, node);
    expect(await findings()).toEqual(['quorum loss: bad', 'tuning of vm1: bad', 'tuning of vm1: weak']);
    await run('kemari', 'tune', '--apply');
    expect((await guest.armed()).witness).toBe(QNETD_ADDRESS);
    expect(await findings()).toEqual(['quorum loss: good']);
    expect(await guest.promotions()).toBe(1);
  });
  expect(await guest.coldBoots()).toBe(1);
});
