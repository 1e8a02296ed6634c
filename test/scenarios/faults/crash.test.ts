// Process crashes must reach Pacemaker immediately. Monitors run only every ten minutes here, so they cannot trigger
// recovery. The replica must be promoted before a failed primary restarts. A failed secondary must restart in place.
import { beforeAll, expect, test } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { moveCommand, tunedCommand } from '../../lab/kemari/resource.js';
import { waitFor } from '../../lab/wait-for.js';
import { ClusterActions } from '../cluster-actions.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { useProtectedGuest, startTraffic } from '../hooks.js';

const NEVER_S = [600, 601] as const;

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  const { lab } = guest;
  await writeDomain(lab, RESOURCE, domainXml());
  await lab.node('n1').run(tunedCommand(lab, RESOURCE, {}, NEVER_S));
});
useProtectedGuest(() => guest);

type Kill = (node: string) => Promise<void>;
const CRASHES: readonly [string, Kill][] = [
  ['QEMU', (node) => guest.killQemu(node)],
  ['the engine', (node) => guest.killEngine(node)],
  [
    'the supervisor, and then QEMU',
    async (node) => {
      const { qemu_pid } = await guest.engine(node);
      await killSupervisor(node);
      await guest.lab.node(node).run(['kill', '-KILL', String(qemu_pid)]);
    },
  ],
];
/** The supervisor detects the hang, and kills the engine and QEMU. */
const HANG: [string, Kill] = [
  'a hung QEMU',
  async (node) => {
    await guest.lab.node(node).run(['kill', '-STOP', String((await guest.engine(node)).qemu_pid)]);
  },
];

test.each([...CRASHES, HANG])(
  '%s dies on the primary: the replica is promoted before any restart',
  async (_, kill) => {
    const primary = await guest.primary();
    const secondary = guest.other(primary);
    const { generation } = await guest.engine(secondary);
    const traffic = await startTraffic(guest);
    // A delayed attribute write would abort the transition, and the scheduler would then act on an earlier test's failure.
    await guest.lab.node(primary).run(['attrd_updater', '--refresh']);
    await guest.lab.settled(60_000);
    const actions = await ClusterActions.since(guest.lab);
    const killed_ms = Date.now();
    await kill(primary);
    await guest.promotedOn(secondary);
    await traffic.answered(50);
    const first = traffic.answers.firstAfter(killed_ms);
    console.log(`kill to first reply: ${Date.now() - killed_ms} ms at most, ${JSON.stringify(first)}`);
    expect(await guest.protected()).toBe(secondary);
    // A cold boot in between would have added another generation.
    expect((await guest.engine(secondary)).generation).toBe(generation + 1);
    expect(await actions.beforePromotionOf(secondary)).toEqual([`demote ${primary}`]);
  },
);

test.each(CRASHES)('%s dies on the secondary: the instance restarts in place', async (_, kill) => {
  const primary = await guest.primary();
  const secondary = guest.other(primary);
  const { engine_id } = await guest.engine(primary);
  const replica = await guest.engine(secondary);
  const traffic = await startTraffic(guest);
  const actions = await ClusterActions.since(guest.lab);
  await kill(secondary);
  await waitFor(
    'another engine',
    async () => (await guest.engine(secondary)).engine_id !== replica.engine_id,
    {
      timeout_ms: 60_000,
    },
  );
  await traffic.answered(50);
  expect(await guest.protected()).toBe(primary);
  expect((await guest.engine(primary)).engine_id).toBe(engine_id);
  await guest.lab.settled(60_000);
  expect(await actions.list()).toEqual([`stop ${secondary}`, `start ${secondary}`]);
});

test('demote kills a hung engine after a supervisor respawn', async () => {
  const primary = await guest.primary();
  const secondary = guest.other(primary);
  const traffic = await startTraffic(guest);
  await killSupervisor(primary);
  await waitFor('the supervisor to respond', () => guest.engine(primary), { timeout_ms: 60_000 });
  await guest.lab.node(primary).run(['bash', '-c', 'kill -STOP $(pidof kemari-engine)']);
  await guest.lab.node(primary).run(moveCommand(RESOURCE, secondary));
  await guest.promotedOn(secondary);
  await traffic.answered(50);
  const { failures } = await guest.lab.status(secondary);
  expect(failures.filter(({ operation }) => operation.includes('demote'))).toEqual([]);
  expect(await guest.protected()).toBe(secondary);
});

async function killSupervisor(node: string): Promise<void> {
  const kill = `kill -KILL $(pgrep -f '^/[^ ]*kemari supervise')`;
  await guest.lab.node(node).run(['bash', '-c', kill]);
}

test('a killed supervisor respawns before the next monitor without affecting the guest', async () => {
  const primary = await guest.primary();
  const { engine_id, generation } = await guest.engine(primary);
  const traffic = await startTraffic(guest);
  const actions = await ClusterActions.since(guest.lab);
  for (const node of guest.lab.nodes) await killSupervisor(node);
  await waitFor('both supervisors to respond', () => guest.protected(), { timeout_ms: 60_000 });
  await traffic.answered(50);
  expect(await guest.engine(primary)).toMatchObject({ engine_id, generation });
  expect(await actions.list()).toEqual([]);
});
