// A primary stalls for several times the threshold of a hang, but no replica could take over, or a disk is the cause.
// The guest must continue where it is.
import { setTimeout as sleep } from 'node:timers/promises';
import { beforeAll, expect, test } from 'vitest';
import { signal, type FaultContext, type Process, type Side } from '../../chaos/fault.js';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { ask } from '../../lab/kemari/guest-shell.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { hangKills } from '../busy/steps.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

const NBD_PORT = 10_809;
const SHELL_PORT = 7001;
/** Below the long limits of the monitor and of the engine. */
const STALL_MS = 4000;
const REPORT = 'asking whether';

let guest: ProtectedGuest;
const shell = (node: string, line: string): Promise<string> =>
  guest.lab.node(node).run(['bash', '-ec', line]);
const reports = async (): Promise<number> => (await guest.supervisorLogs()).split(REPORT).length - 1;

beforeAll(async () => {
  // The token gives a threshold of 1 s. The long consensus timeout lets both nodes stay members after a common stall.
  guest = await ProtectedGuest.hosts({ token_ms: 1000, consensus_ms: 10_000 });
  const server = `nbdkit --ipaddr 127.0.0.1 --port ${NBD_PORT} --pidfile /run/nbdkit.pid file /srv/vm1.img`;
  for (const node of guest.lab.nodes) await shell(node, `truncate -s 16M /srv/vm1.img; ${server}`);
  const xml = domainXml({ memory_mib: 128, disk: { source: NBD_PORT } });
  await writeDomain(guest.lab, RESOURCE, xml.replace('</cmdline>', ' kemari.shell=1</cmdline>'));
  await guest.lab.node('n1').run(createCommand(RESOURCE, { disk_mode: 'shared' }));
});
useProtectedGuest(() => guest);

/** Checks that the guest outlasts `work` in the same engine. Returns the number of new hang reports. */
async function expectKept(work: (context: FaultContext) => Promise<unknown>): Promise<number> {
  const primary = await guest.primary();
  const traffic = await startTraffic(guest);
  const { engine_id } = await guest.engine(primary);
  const before = await reports();
  await work({ guest, traffic, primary, secondary: guest.other(primary) });
  await traffic.answered(50);
  expect(await guest.protected()).toBe(primary);
  expect((await guest.engine(primary)).engine_id).toBe(engine_id);
  await guest.lab.idle(primary);
  return (await reports()) - before;
}

async function whileStopped(
  context: FaultContext,
  side: Side,
  what: Process,
  work: () => Promise<unknown> = () => sleep(STALL_MS),
): Promise<void> {
  await signal(context, side, what, 'STOP');
  await work();
  await signal(context, side, what, 'CONT');
}

test.for([
  ['in maintenance mode', 'pcs property set maintenance-mode=true', 'pcs property set maintenance-mode='],
  ['while it is unmanaged', `pcs resource unmanage ${RESOURCE}`, `pcs resource manage ${RESOURCE}`],
  ['while the secondary is in maintenance', 'pcs node maintenance NODE', 'pcs node unmaintenance NODE'],
  [
    'while the secondary must not be promoted',
    `pcs resource ban ${RESOURCE}-clone NODE --promoted`,
    `pcs resource clear ${RESOURCE}-clone`,
  ],
] as const)('a hung QEMU is kept %s', async ([, set, unset]) => {
  const reported = await expectKept(async (context) => {
    const { primary, secondary } = context;
    await shell(primary, set.replace('NODE', secondary));
    await guest.lab.idle(primary);
    await whileStopped(context, 'primary', 'QEMU');
    await shell(primary, unset.replace('NODE', secondary));
  });
  expect(reported).toBeGreaterThan(0);
});

test.for(['supervisor', 'engine', 'QEMU'] as const)(
  "a hung QEMU is kept while the secondary's %s hangs too",
  async (what) => {
    await expectKept((context) =>
      whileStopped(context, 'secondary', what, () => whileStopped(context, 'primary', 'QEMU')),
    );
  },
);

test('the hung QEMU of an unprotected guest is kept', async () => {
  const reported = await expectKept(async (context) => {
    const { primary, secondary } = context;
    await shell(primary, `pcs node standby ${secondary}`);
    await guest.state(primary, ['solo']);
    await whileStopped(context, 'primary', 'QEMU');
    await shell(primary, `pcs node unstandby ${secondary}`);
  });
  expect(reported).toBe(0);
});

test('a QEMU that waits for a hung read is kept, and the secondary does not blame the sync link', async () => {
  const reported = await expectKept(async ({ primary, secondary }) => {
    const read = '(/bin/busybox sleep 1; /bin/busybox dd if=/dev/vda of=/dev/null iflag=direct count=8) &';
    await shell(primary, 'kill -STOP $(cat /run/nbdkit.pid)');
    await ask(guest.lab, SHELL_PORT, `${read} echo started`);
    const idle_ms = async () => (await guest.engine(primary)).data_thread_idle_ms;
    await expect.poll(idle_ms, { timeout: 30_000 }).toBeGreaterThan(STALL_MS);
    const { stdout } = await guest.lab.exec(secondary, ['kemari', 'status', RESOURCE]);
    await shell(primary, 'kill -CONT $(cat /run/nbdkit.pid)');
    expect(stdout).toContain(`${primary} does not answer: its engine or QEMU may hang`);
  });
  expect(reported).toBe(0);
});

test('a stall of both hosts ends no primary', async () => {
  await expectKept(async () => {
    const { nodes, power } = guest.lab;
    await Promise.all(nodes.map((node) => power.hang(node)));
    await sleep(STALL_MS);
    await Promise.all(nodes.map((node) => power.unhang(node)));
  });
});

test('the monitor ends a hung engine if the secondary makes no offer', async () => {
  const primary = await guest.primary();
  const context = { guest, traffic: await startTraffic(guest), primary, secondary: guest.other(primary) };
  // The secondary cannot ask the scheduler, so it stays as silent as one of release 0.8.0.
  await shell(context.secondary, 'mount --bind /bin/false $(command -v crm_simulate)');
  await signal(context, 'primary', 'engine', 'STOP');
  await guest.promotedOn(context.secondary, 120_000);
  await context.traffic.answered(50);
  expect(await hangKills(guest)).toBe(0);
});
