// A cluster that release 0.4.0 has tuned.
import { expect, test } from 'vitest';
import type { Finding } from '../../../src/doctor/finding.js';
import { setUpWitnesses } from '../../lab/kemari/witness.js';
import { startPcsd } from '../../lab/pcsd.js';
import { ProtectedGuest } from '../protected-guest.js';
import { cutPower, rollingUpgrade, underLoad } from './procedure.js';
import { install, startPrevious } from './releases.js';

test('doctor reports the unsafe settings, and tune corrects them under the running guest', async (context) => {
  const guest = await startPrevious(context, '0.4.0', () =>
    ProtectedGuest.hosts({ default_timers: true, qdevice: true }),
  );
  const { lab } = guest;
  const run = (...command: string[]) => lab.node('n1').run(command);
  const unsafe = async () =>
    (JSON.parse((await lab.exec('n1', ['kemari', 'doctor', '--json'])).stdout) as Finding[])
      .filter(({ verdict, says }) => verdict !== 'good' && /no-quorum-policy|migration-threshold/.test(says))
      .map(({ about }) => about);
  await run('pcs', 'resource', 'defaults', 'update', 'migration-threshold=3');
  await setUpWitnesses(lab);
  await startPcsd(lab);
  await underLoad(guest, async (settle) => {
    await run('kemari', 'tune', '--apply');
    await guest.armed();
    // After an update in place, the new commands work with the old supervisors.
    for (const node of lab.nodes) await install(guest, node);
    expect(await unsafe()).toEqual(['quorum loss', 'witness of vm1']);
    await run('kemari', 'tune', '--apply');
    expect(await unsafe()).toEqual([]);
    expect(await guest.promotions()).toBe(1);

    await rollingUpgrade(guest, settle, () => Promise.resolve());
    await guest.armed();
    await cutPower(guest);
  });
  expect(await guest.coldBoots()).toBe(1);
});
