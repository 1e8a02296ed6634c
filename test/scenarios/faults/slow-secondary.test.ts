// A secondary or a sync link that is slow instead of dead.
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeAll, expect, test } from 'vitest';
import { dropPackets, limitRate, segmentPackets, starveEngine, type Cure } from '../../lab/sickness.js';
import { waitFor } from '../../lab/wait-for.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { check, passes, reported } from './sick.js';

let guest: ProtectedGuest;
let cures: Cure[] = [];
const host = (node: string) => guest.lab.node(node);
const cure = () => Promise.all(cures.splice(0).map((one) => one()));
const pcs = (...words: string[]) => host('n1').run(['pcs', ...words]);

beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ nodes: 3 });
  await Promise.all(guest.lab.nodes.map((node) => segmentPackets(host(node), 'eth2')));
  await guest.create();
});
useProtectedGuest(() => guest);
afterEach(cure);

const TROUBLES: readonly (readonly [string, (primary: string, secondary: string) => Promise<Cure>[]])[] = [
  ['secondary-cpu', (_, secondary) => [starveEngine(host(secondary))]],
  ['link-loss', (...pair) => pair.map((node) => dropPackets(host(node), 'eth2', 5))],
  ['link-bandwidth', (primary) => [limitRate(host(primary), 'eth2', '300kbit')]],
];

test.for(TROUBLES)('%s is reported, and the guest stays protected', async ([code, infect]) => {
  const [primary, secondary] = [await guest.primary(), await guest.secondary()];
  await startTraffic(guest);
  await passes(guest, primary);
  const { generation } = await guest.engine(primary);
  cures = await Promise.all(infect(primary, secondary));
  const found = await reported(guest, secondary);
  console.log(found.hazards[0]?.reason);
  expect(found).toMatchObject({
    exit_code: 1,
    state: 'protected',
    hazards: [{ cause: { code, node: secondary } }],
  });
  expect(found.hazards[0]?.reason).toMatch(/^replies are delayed by about \d+ ms/);
  expect(await host(primary).run(['kemari', 'metrics'])).toContain(
    `kemari_vm_reply_delay_seconds{vm="${RESOURCE}",cause="${code}",node="${secondary}"} 0.`,
  );
  expect((await guest.lab.exec(primary, ['kemari', 'doctor'])).stdout).toContain('replies are delayed');
  await cure();
  await passes(guest, primary);
  expect(await guest.engine(primary)).toMatchObject({ state: 'protected', generation });
});

test('max_delay moves the replica to a spare node, and returns to a slow node only when it has recovered', async () => {
  const [primary, first] = [await guest.primary(), await guest.secondary()];
  const spare = guest.lab.nodes.find((node) => node !== primary && node !== first) ?? '';
  await pcs('resource', 'update', RESOURCE, 'max_delay=200ms');
  await startTraffic(guest);
  cures = [await starveEngine(host(first))];
  const hasMoved = async () => {
    const { state, peer } = await guest.engine(primary);
    return state === 'protected' && peer?.node === spare;
  };
  await waitFor('a replica on the spare node', hasMoved, { timeout_ms: 60_000, interval_ms: 1000 });

  await pcs('node', 'standby', spare);
  const { generation } = await guest.state(primary, ['solo']);
  // This exceeds the first hold and the probes of a node that has recovered.
  for (let second = 0; second < 30; second += 2) {
    await sleep(2000);
    expect(await guest.engine(primary)).toMatchObject({ state: 'solo', generation });
  }
  expect(await check(guest, primary)).toMatchObject({
    exit_code: 1,
    reason: expect.stringContaining(`${first} has delayed the replies beyond max_delay`) as string,
  });
  await cure();
  await passes(guest, primary);
  expect(await guest.engine(primary)).toMatchObject({ generation, peer: { node: first } });
});

test('a primary in standby hands its guest to a node that max_delay has given up', async () => {
  const [primary, secondary] = [await guest.primary(), await guest.secondary()];
  await startTraffic(guest);
  cures = [await starveEngine(host(secondary))];
  await guest.state(primary, ['solo'], 60_000);
  await cure();
  // A node without a replica cannot be promoted, so the demote itself must build one.
  await pcs('node', 'standby', primary);
  await guest.promotedOn(secondary);
  expect(await guest.coldBoots()).toBe(1);
});
