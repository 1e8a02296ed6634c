import { randomBytes } from 'node:crypto';
import { expect, test } from 'vitest';
import { monotonic } from '../../../src/common/clock.js';
import type { Arming } from '../../../src/state/arming-record.js';
import { hasLostTime, Heartbeat } from '../../../src/supervisor/witness/heartbeat.js';
import { isMajority } from '../../../src/supervisor/witness/witness-settings.js';
import type { WitnessClient } from '../../../src/witness/client.js';
import { votersOf } from '../../../src/witness/hosts.js';

test.each([
  ['runs in step', 5_000, 5_000, false],
  ['runs ahead', 5_000, 60_000, false],
  ['drifts for an hour', 3_600_000, 3_598_000, false],
  ['stops for two seconds', 5_000, 3_000, true],
  ['goes back', 200, -60_000, true],
])('a witness whose clock %s', (_, local_ms, witness_ms, expected) => {
  expect(hasLostTime({ at: 1e6, clock_ms: 9e6 }, 1e6 + local_ms, 9e6 + witness_ms)).toBe(expected);
});

/** A heartbeat whose last contact was ten seconds ago, with a witness that grants every claim. */
function heartbeatWith(clock: () => number): Heartbeat {
  const ticket = { id: 'a', granted: 'secondary', peer_silent_ms: 0, peer_armed: true };
  const client = { ask: () => Promise.resolve({ clock_ms: clock(), ticket }) } as unknown as WitnessClient;
  const contact = { at: monotonic() - 10_000, clock_ms: 0 };
  return new Heartbeat(client, {
    side: 'secondary',
    secret: randomBytes(32).toString('hex'),
    contact,
  } as Arming);
}

test('a grant from a reverted witness never counts, not even after its clock has caught up', async () => {
  const began = monotonic();
  let lost_ms = 0;
  const clock = () => monotonic() - began + 10_000 - lost_ms;
  expect(await heartbeatWith(clock).claim('proven')).toBe(true);
  const heartbeat = heartbeatWith(clock);
  lost_ms = 5_000;
  expect([await heartbeat.claim('proven'), heartbeat.trouble]).toEqual([false, 'forgotten']);
  lost_ms = 0;
  expect(await heartbeat.claim('proven')).toBe(false);
});

test('a quiet pair reports nothing, and each heartbeat reports while the peer is silent', async () => {
  const silences_ms = [0, 100, 199, 400, 600, 0, 0, 0];
  const reported: number[] = [];
  let beats = 0;
  const ask = () => {
    const ticket = { id: 'a', granted: null, peer_silent_ms: silences_ms[beats++], peer_armed: true };
    if (beats === silences_ms.length) heartbeat.stop();
    return Promise.resolve({ clock_ms: monotonic(), ticket });
  };
  const contact = { at: monotonic(), clock_ms: monotonic() };
  const heartbeat = new Heartbeat({ ask } as unknown as WitnessClient, { secret: '00', contact } as Arming);
  heartbeat.isArmed = true;
  await heartbeat.run(() => reported.push(beats));
  expect(reported).toEqual([1, 4, 5, 6]);
});

test.each([
  ['two nodes', 2, false, [], false],
  ['two nodes and a quorum device', 2, true, ['q'], true],
  ['three nodes', 3, false, ['n3'], true],
  ['two of four nodes', 4, false, ['n3'], false],
  ['three of five nodes', 5, false, ['n3', 'n4'], true],
  ['one of four nodes and a quorum device', 4, true, ['q'], false],
])('a majority of %s', (_, nodes, hasDevice, reached, expected) => {
  const cmap = new Map(hasDevice ? [['quorum.device.net.host', 'q']] : []);
  for (let index = 0; index < nodes; index += 1)
    cmap
      .set(`nodelist.node.${index}.name`, `n${index + 1}`)
      .set(`nodelist.node.${index}.ring0_addr`, `10.0.0.${index + 1}`);
  expect(
    isMajority(
      votersOf(cmap, new Map()),
      'n1',
      reached.map((name) => ({ name })),
    ),
  ).toBe(expected);
});
