// A second VM joins a tuned cluster, with the command that `kemari import` prints or with a plain one.
import { beforeAll, expect, test } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { shell } from '../admin/boot-steps.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest } from '../protected-guest.js';
import { expectEqualGaps, tunedGuest, tuningFindings } from './tuned-guest.js';

export function secondVmScenarios(debian?: string): void {
  let guest: ProtectedGuest;
  beforeAll(async () => {
    guest = await tunedGuest(debian);
  });
  useProtectedGuest(() => guest);

  test("the command that import prints gives a VM the others' failover", async () => {
    const { lab } = guest;
    await shell(
      guest,
      'n1',
      'pcs resource defaults update migration-threshold=3; pcs resource meta vm1 migration-threshold=INFINITY',
    );
    await lab.node('n1').run(['tee', '/srv/vm2.xml'], { input: domainXml({ number: 2, memory_mib: 128 }) });
    const steps = await shell(guest, 'n1', 'kemari import /srv/vm2.xml');
    await writeDomain(lab, 'vm2', await shell(guest, 'n1', 'cat /etc/kemari/vm2.xml'));
    await shell(guest, 'n1', /pcs resource create .*/.exec(steps)?.[0] ?? 'false');
    await new ProtectedGuest(lab, 2).armed();
    await expectEqualGaps(guest, 2);
    expect(await tuningFindings(guest)).toEqual([]);
  });

  test('doctor marks a VM that lacks the tuning, and its remedy keeps the guest running', async () => {
    const { lab } = guest;
    const third = new ProtectedGuest(lab, 3);
    await writeDomain(lab, 'vm3', domainXml({ number: 3, memory_mib: 128 }));
    await lab.node('n1').run(createCommand('vm3'));
    await third.protected();
    const traffic = await startTraffic(third);
    const findings = await tuningFindings(guest);
    expect(findings).toMatchObject([{ about: 'tuning of vm3', verdict: 'weak' }]);
    await shell(guest, 'n1', findings[0]?.remedy ?? 'false');
    await third.armed();
    await traffic.answered(20);
    await expectEqualGaps(guest, 3);
    expect(await tuningFindings(guest)).toEqual([]);
  });
}
