// A pair without a witness and with a shared disk, while a service takes long to start.
import { setTimeout as sleep } from 'node:timers/promises';
import { beforeAll, expect, test } from 'vitest';
import { answersAgain, onHost, otherSide, signal } from '../../chaos/fault.js';
import { duringSlowAction } from '../../lab/slow-action.js';
import { waitFor } from '../../lab/wait-for.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { DATABASES, ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { continuesOn, convergesOn, fencings, withDcOn, type Pair } from './steps.js';

/** Outlasts the interval of the secondary's monitor. */
const MONITOR_MS = 11_000;
/** The supervisors notice a new constraint within this time. */
const SETTINGS_CHECK_MS = 7000;
const WAIT = { timeout_ms: 60_000, interval_ms: 500 };
const KILLED = 'the engine hangs: killed it';
/** The primary logs this proof when it runs unprotected on an outdate acknowledgement. */
const ACKNOWLEDGED = '"proof":"said"';

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  await guest.lab.node('n1').run(['truncate', '-s', '16M', DATABASES.shared]);
  await guest.create({ memory_mib: 128, disk: { source: DATABASES.shared } });
});
useProtectedGuest(() => guest);

const run = (node: string, line: string) => guest.lab.node(node).run(line.split(' '));
/** @param on the side of the slow action */
const whileBusy = async (
  dc: keyof Pair,
  work: (pair: Pair) => Promise<unknown>,
  on: keyof Pair = 'secondary',
) => {
  const pair = await withDcOn(guest, dc);
  await duringSlowAction(guest.lab, pair[on], () => work(pair));
  return pair;
};

test.for(['primary', 'secondary'] as const)(
  'the guest continues when the secondary loses power, with the DC on the %s',
  async (dc) => {
    const [traffic, before] = [await startTraffic(guest), await fencings(guest)];
    const { primary } = await whileBusy(
      dc,
      async ({ primary, secondary }) => {
        await guest.lab.power.crash(secondary);
        await continuesOn(guest, primary, traffic);
      },
      'primary',
    );
    await convergesOn(guest, primary);
    expect(await fencings(guest)).toBe(before + 1);
  },
);

test.for([
  ['QEMU', 'secondary'],
  ['engine', 'primary'],
] as const)(
  "the replica resumes when the primary's %s crashes, with the DC on the %s",
  async ([what, dc]) => {
    const [traffic, before] = [await startTraffic(guest), await fencings(guest)];
    const { secondary } = await whileBusy(dc, async (pair) => {
      await signal({ ...pair, guest, traffic }, 'primary', what, 'KILL');
      await continuesOn(guest, pair.secondary, traffic);
    });
    await convergesOn(guest, secondary);
    expect(await fencings(guest)).toBe(before);
  },
);

test.for(['primary', 'secondary'] as const)(
  'the guest continues when the engine and the supervisor of the %s are killed together',
  async (side) => {
    const traffic = await startTraffic(guest);
    const pair = await whileBusy('secondary', async (pair) => {
      const kill = 'kill -KILL $(pgrep -f "^/[^ ]*kemari supervise") $(pidof kemari-engine)';
      await onHost({ ...pair, guest, traffic }, side, kill);
      await continuesOn(guest, pair[otherSide(side)], traffic);
    });
    await convergesOn(guest, pair[otherSide(side)]);
  },
);

test('the replica resumes although a constraint prefers the node whose QEMU has crashed', async () => {
  const { primary, secondary } = await withDcOn(guest, 'secondary');
  const traffic = await startTraffic(guest);
  await run(primary, `crm_resource --resource ${RESOURCE}-clone --move --promoted --node ${secondary}`);
  await guest.promotedOn(secondary);
  await guest.protected();
  await sleep(SETTINGS_CHECK_MS);
  await duringSlowAction(guest.lab, primary, async () => {
    await guest.killQemu(secondary);
    await continuesOn(guest, primary, traffic);
    await run(primary, `crm_resource --resource ${RESOURCE}-clone --clear`);
  });
  await convergesOn(guest, primary);
});

/**
 * A monitor that begins within a second of a hang fails before the primary's request, and Pacemaker's stop then ends the
 * engine. Waits for two monitors, because the reload after a cleanup can come late, and starts one at once.
 */
async function afterMonitors(node: string): Promise<void> {
  const runs = "pgrep -f '^/usr/lib/ocf/resource.d/kemari/vm monitor' >/dev/null";
  const script = `for _ in 1 2; do until ${runs}; do sleep 0.01; done; while ${runs}; do sleep 0.01; done; done`;
  await guest.lab.node(node).run(['sh', '-c', script], { timeout_ms: 120_000 });
}

test.for(['idle', 'busy'])(
  "the supervisor ends the secondary's hung engine while Pacemaker is %s",
  async (load) => {
    const traffic = await startTraffic(guest);
    const count = async (text: string) => (await guest.supervisorLogs()).split(text).length;
    const kills = await count(KILLED);
    const acknowledgements = await count(ACKNOWLEDGED);
    const hang = async (pair: Pair) => {
      if (load === 'idle') await afterMonitors(pair.secondary);
      await signal({ ...pair, guest, traffic }, 'secondary', 'engine', 'STOP');
      await answersAgain({ ...pair, guest, traffic });
      // The guest may run unprotected so briefly that a poll of its state would miss it.
      await expect
        .poll(() => count(ACKNOWLEDGED), { timeout: WAIT.timeout_ms })
        .toBeGreaterThan(acknowledgements);
      expect(await count(KILLED)).toBeGreaterThan(kills);
    };
    const pair = await withDcOn(guest, 'secondary');
    await (load === 'busy' ? duringSlowAction(guest.lab, pair.primary, () => hang(pair)) : hang(pair));
    await convergesOn(guest, pair.primary);
  },
);

test('the guest continues when the sync link fails', async () => {
  const traffic = await startTraffic(guest);
  const { primary } = await whileBusy('secondary', async ({ primary }) => {
    await guest.lab.power.cut(primary, 'sync');
    await continuesOn(guest, primary, traffic).finally(() => guest.lab.power.uncut(primary, 'sync'));
  });
  await convergesOn(guest, primary);
});

test("a resumed guest outlasts monitors, a restart of its supervisor and the old primary's return", async () => {
  const [traffic, before] = [await startTraffic(guest), await fencings(guest)];
  const { secondary } = await whileBusy('secondary', async (pair) => {
    const { primary, secondary } = pair;
    await guest.lab.power.crash(primary);
    await continuesOn(guest, secondary, traffic);
    await signal({ ...pair, guest, traffic }, 'secondary', 'supervisor', 'KILL');
    await waitFor('the old primary to return', () => run(primary, 'crm_node -q'), WAIT);
    await sleep(MONITOR_MS);
    await continuesOn(guest, secondary, traffic);
  });
  await convergesOn(guest, secondary);
  expect(await fencings(guest)).toBe(before + 1);
});

test('the replica resumes when the primary loses power, with the DC on the primary', async () => {
  const traffic = await startTraffic(guest);
  const { secondary } = await whileBusy('primary', async ({ primary, secondary }) => {
    await guest.lab.power.crash(primary);
    await continuesOn(guest, secondary, traffic);
  });
  await convergesOn(guest, secondary);
});

test('a resumed guest outlasts the election of a new DC', async () => {
  const traffic = await startTraffic(guest);
  const { secondary } = await whileBusy('primary', async ({ primary, secondary }) => {
    await guest.killQemu(primary);
    await continuesOn(guest, secondary, traffic);
    await guest.lab.power.crash(primary);
    await waitFor('a new DC', async () => (await guest.lab.status(secondary)).dc === secondary, WAIT);
    await continuesOn(guest, secondary, traffic);
  });
  await convergesOn(guest, secondary);
});

test('the replica waits in maintenance mode, and status names the action in the way', async () => {
  const traffic = await startTraffic(guest);
  const { secondary } = await whileBusy('secondary', async ({ primary, secondary }) => {
    await run(primary, 'pcs property set maintenance-mode=true');
    await guest.killQemu(primary);
    await sleep(5000);
    expect((await guest.engine(secondary)).state).toBe('in-sync');
    const { stdout } = await guest.lab.exec(secondary, ['kemari', 'status', RESOURCE]);
    expect(stdout).toMatch(/Pacemaker +waits for the start of slow on n\d/);
    await run(secondary, 'pcs property set maintenance-mode=false');
    await continuesOn(guest, secondary, traffic);
  });
  await convergesOn(guest, secondary);
});

test('with failover_while_busy=false the replica waits, and the guest survives debug-promote', async () => {
  const traffic = await startTraffic(guest);
  await run('n1', `pcs resource update ${RESOURCE} failover_while_busy=false`);
  const { secondary } = await whileBusy('secondary', async ({ primary, secondary }) => {
    await guest.lab.power.crash(primary);
    await sleep(7000);
    expect([(await guest.engine(secondary)).state, await guest.lab.power.isOn(primary)]).toEqual([
      'in-sync',
      false,
    ]);
    await run(secondary, `stonith_admin --reboot ${primary}`);
    await guest.lab.node(secondary).run(['pcs', 'resource', 'debug-promote', RESOURCE], WAIT);
    await sleep(MONITOR_MS);
    await continuesOn(guest, secondary, traffic);
  });
  await convergesOn(guest, secondary);
  await run('n1', `pcs resource update ${RESOURCE} failover_while_busy=`);
});

test('a ban of the Promoted role pauses a resumed guest, and a disable shuts it down', async () => {
  const resume = (command: (node: string) => string) =>
    whileBusy('secondary', async ({ primary, secondary }) => {
      await guest.killQemu(primary);
      await guest.state(secondary, ['solo']);
      await run(secondary, command(secondary));
    });
  const boots = await guest.coldBoots();
  const banned = await resume((node) => `pcs resource ban ${RESOURCE}-clone ${node} --promoted`);
  await guest.state(banned.secondary, ['parked'], WAIT.timeout_ms);
  await run('n1', `pcs resource clear ${RESOURCE}-clone`);
  await guest.protected();
  expect(await guest.coldBoots()).toBe(boots);

  await resume(() => `pcs resource disable ${RESOURCE}`);
  const isStopped = async () =>
    (await guest.lab.status('n1')).instances.every(({ resource }) => resource !== RESOURCE);
  await waitFor('the VM to stop', isStopped, WAIT);
  expect(await guest.supervisorLogs()).toContain('the guest has powered itself off');
});
