// Loads that make a primary slow. The threshold of a hang has its lowest value here, and none of them may cause a failover.
import { setTimeout as sleep } from 'node:timers/promises';
import { beforeAll, expect, test } from 'vitest';
import { ask } from '../../lab/kemari/guest-shell.js';
import { Traffic, COUNTER_PORT } from '../../lab/traffic/traffic.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { DATABASES, ProtectedGuest, RESOURCE } from '../protected-guest.js';

const POOL_MIB = 1024;
const LOAD_MS = 20_000;

let guest: ProtectedGuest;
const shell = (node: string, line: string): Promise<string> =>
  guest.lab.node(node).run(['bash', '-ec', line]);

/** Sends a command of test/guests/small/pool.h. */
async function tell(line: string): Promise<void> {
  expect(await ask(guest.lab, COUNTER_PORT, line)).toMatch(/ \d+$/);
}

beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  const source = DATABASES.shared;
  await shell('n1', `head -c 256M /dev/urandom >${source}`);
  await guest.create({ memory_mib: POOL_MIB + 256, disk: { source } });
  await Traffic.guestIsUp(guest.lab);
  await tell(`pool ${POOL_MIB}`);
});
useProtectedGuest(() => guest);

async function expectNoFailover(
  load: string,
  meanwhile: (primary: string) => Promise<unknown>,
): Promise<void> {
  const primary = await guest.primary();
  const traffic = await startTraffic(guest);
  const { engine_id } = await guest.engine(primary);
  await tell(`${load} ${POOL_MIB} 0`);
  await meanwhile(primary);
  await tell('rest');
  await traffic.answered(50);
  expect(await guest.protected()).toBe(primary);
  expect((await guest.engine(primary)).engine_id).toBe(engine_id);
}

test.for(['scatter', 'sweep', 'mix'])('the load %s of the heavy benchmark', async (load) => {
  await expectNoFailover(load, () => sleep(LOAD_MS));
});

test('large checkpoints on a slow link', async () => {
  await expectNoFailover('sweep', async (primary) => {
    await shell(primary, 'tc qdisc add dev eth2 root tbf rate 20mbit burst 128kb latency 100ms');
    const ack_wait_ms = async () => (await guest.engine(primary)).ack_wait_ms;
    await expect.poll(ack_wait_ms, { timeout: 60_000, interval: 1000 }).toBeGreaterThan(1000);
    await sleep(LOAD_MS);
    await shell(primary, 'tc qdisc del dev eth2 root');
  });
});

test('a sync link that fails during large checkpoints', async () => {
  await expectNoFailover('sweep', async (primary) => {
    await guest.lab.power.cut(primary, 'sync');
    await guest.state(primary, ['solo']);
    await guest.lab.power.uncut(primary, 'sync');
  });
});

test('a backup under load', async () => {
  await expectNoFailover('scatter', (primary) => shell(primary, `kemari backup ${RESOURCE} /srv/backup`));
});
