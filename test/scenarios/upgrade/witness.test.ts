// A witness beside release 0.3.0, which does not know it.
import { expect, test } from 'vitest';
import { setUpWitnesses, witnessParameter } from '../../lab/kemari/witness.js';
import { startPcsd } from '../../lab/pcsd.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { cutPower, rollingUpgrade, underLoad, upgradeNode } from './procedure.js';
import { downgrade, engineRelease, install, startPrevious } from './releases.js';

const RELEASE = '0.3.0';

async function hostsWithWitness(): Promise<ProtectedGuest> {
  const guest = await ProtectedGuest.hosts({ qdevice: true, qdevice_timeout_ms: 1250, fence_duration_s: 10 });
  await setUpWitnesses(guest.lab);
  return guest;
}

async function expectUnarmed({ lab }: ProtectedGuest, node: string): Promise<void> {
  await expect
    .poll(async () => (await lab.exec(node, ['kemari', 'status'])).stdout, {
      timeout: 60_000,
      interval: 1000,
    })
    .toMatch(/: protected[^]*NOT ARMED: n\d reports no witness/);
}

/** Also waits until Pacemaker has applied `load-threshold`. Until then, a busy node runs one action at a time. */
async function tune({ lab }: ProtectedGuest): Promise<void> {
  await startPcsd(lab);
  await lab.node('n1').run(['kemari', 'tune', '--apply'], { timeout_ms: 120_000 });
  const mode = "grep 'New throttle mode' /var/log/pacemaker/pacemaker.log | tail -n 1";
  for (const node of lab.nodes)
    await expect
      .poll(() => lab.node(node).run(['sh', '-c', mode]), { timeout: 60_000, interval: 1000 })
      .toContain('mode: negligible');
}

/** Cuts the primary's power. Returns true if the other node ran the guest before the fence device had acted. */
async function resumesBeforeFencing(guest: ProtectedGuest): Promise<boolean> {
  const fencings = async () =>
    (await guest.lab.events()).filter(({ event }) => event === 'reboot-begin').length;
  const [before, survivor] = [await fencings(), guest.other(await guest.primary())];
  const [at_resume] = await Promise.all([
    guest.state(survivor, ['solo'], 90_000).then(fencings),
    cutPower(guest),
  ]);
  return at_resume === before;
}

test('a pair is armed only while both nodes run the current release, and the guest survives each mix', async (context) => {
  const guest = await startPrevious(context, RELEASE, hostsWithWitness);
  const { lab } = guest;
  await underLoad(guest, async (settle) => {
    const first = await guest.primary();
    const second = guest.other(first);
    await upgradeNode(guest, second, (node) => install(guest, node));
    await settle();
    await lab.node(second).run(['pcs', 'resource', 'update', RESOURCE, `witness=${witnessParameter(lab)}`]);
    await expectUnarmed(guest, second);
    await upgradeNode(guest, first, (node) => install(guest, node));
    await settle();
    expect(await guest.armed()).toMatchObject({ primary: second, secondary: first });
    await tune(guest);
    await guest.armed();

    // The downgrade follows a failover with a grant, so the node has stored all that a witness adds.
    expect(await resumesBeforeFencing(guest)).toBe(true);
    await settle();
    expect(await guest.armed()).toMatchObject({ primary: first, secondary: second });
    await upgradeNode(guest, first, (node) => downgrade(guest, node, RELEASE));
    expect(await settle()).toBe(second);
    expect(await engineRelease(guest, first)).toBe(RELEASE);
    await expectUnarmed(guest, second);
    // The settings of tune remain, so Pacemaker promotes the downgraded node during the fencing.
    expect(await resumesBeforeFencing(guest)).toBe(false);
    expect(await settle()).toBe(first);
  });
  expect(await guest.coldBoots()).toBe(1);
});

test('the documented downgrade of a tuned pair keeps the guest running and protected', async (context) => {
  const guest = await startPrevious(context, RELEASE, hostsWithWitness);
  const { lab } = guest;
  const pcs = (...words: string[]) => lab.node('n1').run(['pcs', 'resource', ...words]);
  await underLoad(guest, async (settle) => {
    await rollingUpgrade(guest, settle, (node) => install(guest, node));
    await pcs('update', RESOURCE, `witness=${witnessParameter(lab)}`);
    await guest.armed();
    await tune(guest);
    await guest.armed();

    await pcs('update', RESOURCE, 'witness=');
    await lab.node('n1').run(['crm_resource', '-r', RESOURCE, '--meta', '--force', '-d', 'requires']);
    await rollingUpgrade(guest, settle, (node) => downgrade(guest, node, RELEASE));
    for (const node of lab.nodes) expect(await engineRelease(guest, node)).toBe(RELEASE);
    expect(await resumesBeforeFencing(guest)).toBe(false);
  });
  expect(await guest.coldBoots()).toBe(1);
});
