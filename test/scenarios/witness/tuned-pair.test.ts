// A tuned pair with a quorum device keeps the guest under an ordinary condition and one fault.
import { beforeAll, expect, test } from 'vitest';
import { nodeOfOthers } from '../../chaos/differential/conditions.js';
import { play } from '../../chaos/differential/play.js';
import type { Condition, Scenario } from '../../chaos/differential/scenario.js';
import { Site } from '../../chaos/differential/site.js';
import { duringSlowAction } from '../../lab/slow-action.js';
import { waitFor } from '../../lab/wait-for.js';
import { continuesOn, convergesOn, fencings, withDcOn } from '../busy/steps.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';

const PAIR = { topology: 'two nodes with a device', primary_id: 'higher' } as const;
/** Half of the promote timeout. A promote that blocks the cluster does so until that timeout. */
const WAIT = { timeout_ms: 60_000, interval_ms: 500 };

let site: Site;
beforeAll(async () => {
  site = await Site.up(PAIR.topology, 'tuned');
  await site.ready();
});
useProtectedGuest(() => site.guest);

test('a stall of corosync-qnetd does not end the guest while the other node is stopped', async () => {
  const outcome = await play(site, {
    ...PAIR,
    conditions: [{ kind: 'stopped', node: 'secondary' }],
    fault: { kind: 'qnetd stall', holds_ms: 4000 },
  });
  expect(outcome.lost).toBeUndefined();
  expect(await site.lab.node('n2').run(['cat', '/var/log/pacemaker/pacemaker.log'])).toContain('Quorum lost');
});

test('the quorum device prefers the node of an unprotected guest to a lower node id', async () => {
  const outcome = await play(site, {
    ...PAIR,
    conditions: [{ kind: 'in standby', node: 'secondary' }],
    fault: { kind: 'network stall', network: 'cluster', holds_ms: 5000 },
  });
  expect([outcome.lost, outcome.fenced]).toEqual([undefined, ['n1']]);
  expect(await site.lab.node('n2').run(['corosync-cmapctl', 'quorum.device.'])).not.toContain('heuristics');
});

test('the replica resumes before the fencing while a service takes long to start', async () => {
  const { guest, lab } = site;
  await site.ready();
  const { primary, secondary } = await withDcOn(guest, 'secondary');
  await site.ready();
  const [traffic, fenced] = [await startTraffic(guest), await fencings(guest)];
  await duringSlowAction(lab, secondary, async () => {
    await lab.power.crash(primary);
    await continuesOn(guest, secondary, traffic);
    expect(await fencings(guest)).toBe(fenced);
  });
  await convergesOn(guest, secondary);
});

/** Cuts the power of an unarmed primary. The promotion must make way, and other resources must recover. */
async function failOverWithoutGrant(conditions: readonly Condition[], afterCut?: () => Promise<unknown>) {
  const postponed = async () => (await site.guest.supervisorLogs()).split('promotion postponed').length;
  const before = await postponed();
  const scenario: Scenario = {
    ...PAIR,
    conditions: [
      { kind: 'other resources have constraints' },
      { kind: 'the witness is down' },
      ...conditions,
    ],
    fault: { kind: 'power', machine: 'primary', holds_ms: 0 },
  };
  const outcome = await play(site, scenario, async ({ secondary }, traffic) => {
    await afterCut?.();
    const haveMoved = async () => (await nodeOfOthers(site, secondary)) === secondary;
    await waitFor('the other resources to move', haveMoved, WAIT);
    await traffic.answered(3);
  });
  return { lost: outcome.lost, fenced: outcome.fenced, postponed: (await postponed()) - before };
}

const RECOVERED = { lost: undefined, fenced: ['n2'], postponed: 1 };

test('a promotion without a grant lets Pacemaker repeat a failed fencing', async () => {
  expect(await failOverWithoutGrant([{ kind: 'the fence device fails at first' }])).toEqual(RECOVERED);
});

test('a promotion without a grant makes way if a throttled DC starts it before the fencing', async () => {
  await site.cast(PAIR);
  await site.run('crm_attribute', '--name', 'batch-limit', '--update', '1');
  // The DC takes resource actions before fence actions. These probes occupy it until the promote is due.
  const probed = Array.from(
    { length: 12 },
    (_, index) => `<primitive id="probed-${index}" class="ocf" provider="pacemaker" type="Dummy"/>`,
  );
  const create = [
    'cibadmin',
    '--modify',
    '--allow-create',
    '--xml-text',
    `<resources>${probed.join('')}</resources>`,
  ];
  expect(await failOverWithoutGrant([], () => site.lab.node('n1').run(create))).toEqual(RECOVERED);
});
