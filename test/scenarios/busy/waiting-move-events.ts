// Commands and faults while a guest waits to move. The tests share one wait on three nodes, and all timeouts are the defaults.
// The DC has neither the guest nor its replica.
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.js';
import type { ProcessRecord } from '../../../src/state/process-record.js';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { duringSlowAction } from '../../lab/slow-action.js';
import { loadThresholdApplied } from '../../lab/throttle.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import {
  AWAIT_MAINTENANCE,
  finishSync,
  LEASES,
  POLL,
  runningOn,
  shell,
  SLOW_LINK,
  withStorage,
} from './long-sync.js';
import { fencings } from './steps.js';

const SERVICE_STATE = '/run/service.state';
/** Outlasts a demote that waits for its timeout, and the stop after it. */
const CYCLE = { timeout_ms: 300_000, interval_ms: 500 };
/** Ends before such a demote does, so only a demote that gives way lets the awaited action run. */
const SOON = { timeout_ms: 60_000, interval_ms: 500 };
const TRANSIENT = 'crm_attribute --lifetime reboot --name maintenance';

export function waitingMoveEvents(debian?: string): void {
  let guest: ProtectedGuest;
  let second: ProtectedGuest;
  let primary: string;
  let target: string;
  let third: string;
  let engine_id: string;
  let supervisor_pid: number;

  const run = (line: string, node = primary): Promise<string> => shell(guest, node, line);
  const signalSupervisor = (signal: string): string => `kill -${signal} ${supervisor_pid}`;
  const isInMaintenance = async (): Promise<boolean | undefined> =>
    (await guest.lab.status(primary)).nodes.find(({ name }) => name === primary)?.maintenance;

  /** The transition key of the pending demote. */
  async function demoteKey(resource = RESOURCE): Promise<string | undefined> {
    const xpath = `//lrm_rsc_op[@operation_key='${resource}_demote_0'][@op-status='-1']`;
    const { stdout } = await guest.lab.exec(primary, ['cibadmin', '--query', '--xpath', xpath]);
    return /transition-key="([^"]*)"/.exec(stdout)?.[1];
  }

  /** Waits for a demote other than `earlier`, outside a maintenance. */
  function nextDemote(earlier?: string): Promise<string> {
    const find = async () => {
      const key = await demoteKey();
      return key !== earlier && !(await isInMaintenance()) && key;
    };
    return waitFor('the next demote', find, CYCLE);
  }

  /** Waits for a demote that has reached the supervisor, and that holds no other action up. */
  function lastingDemote(): Promise<string> {
    const find = async () => {
      const key = await nextDemote();
      await sleep(limits.postpone_grace_ms + limits.postpone_recheck_ms);
      return key === (await nextDemote()) && key;
    };
    return waitFor('a lasting demote', find, CYCLE);
  }

  async function timed(what: string, done: () => Promise<unknown>): Promise<void> {
    const began_ms = Date.now();
    await waitFor(what, done, SOON);
    console.log(`${what}: ${Date.now() - began_ms} ms`);
  }

  /** Runs a command after the maintenance has begun, and before the demote returns. */
  async function duringMaintenance(command: string): Promise<void> {
    const [stop, resume] = [signalSupervisor('STOP'), signalSupervisor('CONT')];
    await run(`rm ${SERVICE_STATE}`, target);
    await run(`${AWAIT_MAINTENANCE}; ${stop}; trap '${resume}' EXIT; ${command}`);
    await run(`while [ -e ${LEASES} ]; do sleep 0.2; done`);
    await waitFor('the service', () => run(`ls ${SERVICE_STATE}`, target), SOON);
  }

  async function moveSecond(to: string, what: string): Promise<void> {
    const rule = `<rsc_location id="second" rsc="vm2-clone" role="Promoted" node="${to}" score="INFINITY"/>`;
    await nextDemote();
    await run(`cibadmin --modify --allow-create --scope constraints --xml-text '${rule}'`);
    await timed(what, async () => (await second.engine(to)).role === 'primary');
    await second.promotedOn(to);
    await second.state(to, ['protected'], POLL.timeout);
    await run('cibadmin --delete --xpath "//rsc_location[@id=\'second\']"');
  }

  async function moveSecondAndBack(): Promise<void> {
    const home = await second.protected();
    const away = home === primary ? target : primary;
    for (const to of [away, home])
      await moveSecond(to, `the move ${to === primary ? 'to' : 'from'} the node`);
    await expectWaiting();
  }

  beforeAll(async () => {
    guest = await ProtectedGuest.hosts({ nodes: 3, debian });
    const { lab } = guest;
    third = (await lab.status('n1')).dc ?? '';
    await run(`pcs node standby ${third}`, third);
    await withStorage(guest);
    primary = await guest.protected();
    target = await guest.secondary();
    engine_id = (await guest.engine(primary)).engine_id;
    const record = await run(`cat /run/kemari/${RESOURCE}/processes.json`);
    supervisor_pid = (JSON.parse(record) as ProcessRecord).supervisor?.pid ?? NaN;
    const monitor = 'op monitor interval=1s';
    await run(`pcs resource create service ocf:pacemaker:Dummy state=${SERVICE_STATE} ${monitor}`);
    await run(`pcs constraint location service prefers ${target}`);
    await run(`pcs node standby ${target} --wait; ${SLOW_LINK}; pcs node unstandby ${target} --wait`);
    await guest.state(primary, ['syncing']);
    await run(`pcs node unstandby ${third} --wait; pcs node standby ${primary}`);
  });
  afterAll(() => guest.lab.down());

  beforeEach(async () => {
    await guest.state(primary, ['syncing'], POLL.timeout);
    await nextDemote();
  });
  afterEach(async () => {
    expect(await runningOn(guest, primary)).toContain('storage');
    expect(await guest.coldBoots()).toBe(1);
  });

  /** The guest still runs in its first engine, and Pacemaker has repeated the demote. */
  async function expectWaiting(earlier?: string): Promise<void> {
    const isOver = async () => !(await runningOn(guest, primary)).includes('engine');
    const hasNext = async () =>
      ![earlier, undefined].includes(await demoteKey()) && !(await isInMaintenance());
    await waitFor('the next demote or the stop', async () => (await isOver()) || hasNext(), CYCLE);
    expect(await guest.engine(primary)).toMatchObject({ engine_id, state: 'syncing' });
  }

  test('the guest keeps waiting when the DC loses power', async () => {
    expect((await guest.lab.status(primary)).dc).toBe(third);
    const first = await lastingDemote();
    // The new DC must repeat the demote before the supervisor notices the loss.
    await run(signalSupervisor('STOP'));
    await guest.lab.power.crash(third);
    const repeated = await nextDemote(first).finally(() => run(signalSupervisor('CONT')));
    await expectWaiting(repeated);
    await waitFor('the instance on the former DC', () => guest.engine(third), CYCLE);
    await expectWaiting();
    expect(await fencings(guest)).toBe(1);
  });

  test('a push of the configuration during the maintenance keeps the guest', async () => {
    const first = await demoteKey();
    await run('pcs cluster cib /run/pushed.xml');
    await duringMaintenance('pcs cluster cib-push /run/pushed.xml --config');
    await expectWaiting(first);
  });

  test('a permanent maintenance that is set meanwhile stays, and pcs ends it', async () => {
    const first = await demoteKey();
    await duringMaintenance(`crm_attribute --node ${primary} --name maintenance --update on`);
    await guest.promotedOn(primary);
    await guest.lab.idle(primary);
    expect(await isInMaintenance()).toBe(true);
    await run(`pcs node unmaintenance ${primary}`);
    await expect.poll(isInMaintenance, POLL).toBe(false);
    await expectWaiting(first);
  });

  test('pcs node maintenance takes effect after a permanent "off"', async () => {
    const first = await demoteKey();
    await duringMaintenance(`crm_attribute --node ${primary} --name maintenance --update off`);
    await expectWaiting(first);
    const next = await demoteKey();
    await run(`pcs node maintenance ${primary}`);
    await guest.lab.idle(primary);
    await guest.promotedOn(primary);
    await run(`while [ -e ${LEASES} ]; do sleep 0.2; done`);
    expect(await isInMaintenance()).toBe(true);
    await run(`pcs node unmaintenance ${primary}`);
    await expectWaiting(next);
  });

  test.for(['yes', 'false'])('the transient value %s stays, and the guest keeps running', async (value) => {
    const first = await demoteKey();
    await duringMaintenance(`${TRANSIENT} --update ${value}`);
    expect((await run(`${TRANSIENT} --query --quiet`)).trim()).toBe(value);
    await run(`${TRANSIENT} --delete`);
    await expectWaiting(first);
  });

  test('a new resync_rate applies during the wait', async () => {
    await run(`crm_resource --resource ${RESOURCE} --set-parameter resync_rate --parameter-value 4`);
    await timed('the new rate', async () => (await guest.engine(primary)).tuning.resync_mib_per_s === 4);
    await expectWaiting();
  });

  test('a failed resource on another node restarts during the wait', async () => {
    await run(`rm ${SERVICE_STATE}`, target);
    await timed('the restart of the service', () => run(`ls ${SERVICE_STATE}`, target));
    await expectWaiting();
  });

  test('the guest keeps waiting when its only target loses power', async () => {
    await run(`pcs node standby ${third}`);
    await expect.poll(() => runningOn(guest, third), POLL).toEqual([]);
    const first = await nextDemote();
    const replica = (await guest.engine(target)).engine_id;
    await guest.lab.power.crash(target);
    await waitFor('a new instance', async () => (await guest.engine(target)).engine_id !== replica, SOON);
    await guest.state(primary, ['syncing'], POLL.timeout);
    await expectWaiting(first);
  });

  test('another VM moves from and to the node during the wait', async () => {
    const { lab } = guest;
    // A throttled node runs only the demote.
    await run('crm_attribute --name load-threshold --update 0%');
    await loadThresholdApplied(lab);
    await run(`pcs resource ban ${RESOURCE}-clone ${primary}; pcs node unstandby ${primary}`);
    second = new ProtectedGuest(lab, 2);
    await writeDomain(lab, second.resource, domainXml({ number: 2, memory_mib: 128 }));
    // This VM avoids the slow link.
    const sync_address = lab.nodes.map((node) => `${node}:${lab.inventory.address(node, 'ring')}`).join(';');
    await lab.node(primary).run(createCommand(second.resource, { sync_address, force_stop: 'true' }));
    await moveSecondAndBack();
  });

  test.for(['from', 'to'])('another VM fails over %s the node during a long maintenance', async (way) => {
    const [from, to] = way === 'from' ? [primary, target] : [target, primary];
    if ((await second.protected()) !== from) await moveSecond(from, 'the return of vm2');
    const record = await run('cat /run/kemari/vm2/processes.json', from);
    await duringSlowAction(guest.lab, target, async () => {
      expect(await isInMaintenance()).toBe(true);
      await run(`kill -KILL ${(JSON.parse(record) as ProcessRecord).qemu?.pid}`, from);
      await timed(`the failover to ${to}`, async () => (await second.engine(to)).role === 'primary');
      expect(await isInMaintenance()).toBe(true);
    });
    await second.promotedOn(to);
    await second.state(to, ['protected'], POLL.timeout);
    expect(await second.supervisorLogs()).not.toContain('demoting the guest');
    await expectWaiting();
  });

  test('two guests wait on one node, each moves after its sync, and no maintenance remains', async () => {
    if ((await second.protected()) !== primary) await moveSecond(primary, 'the return of vm2');
    await run('crm_resource --resource vm2 --set-parameter resync_rate --parameter-value 1');
    await expect.poll(async () => (await second.engine(primary)).tuning.resync_mib_per_s, POLL).toBe(1);
    await run(`pcs resource ban vm2-clone ${target}`);
    await second.state(primary, ['solo'], POLL.timeout);
    await run('pcs resource clear vm2-clone');
    await second.state(primary, ['syncing'], POLL.timeout);
    await run(`pcs resource ban vm2-clone ${primary}`);
    const waits = () => run('attrd_updater --query --name kemari-cause-vm2');
    await expect.poll(() => waits().catch(String), POLL).toContain('move-waits');
    await run('crm_resource --resource vm2 --set-parameter resync_rate --parameter-value 0');
    await second.promotedOn(target);
    await expectWaiting();

    await finishSync(guest, primary);
    await guest.promotedOn(target);
    await expect.poll(() => runningOn(guest, primary), POLL).toEqual(['storage']);
    expect([await isInMaintenance(), await second.coldBoots()]).toEqual([false, 1]);
  });
}
