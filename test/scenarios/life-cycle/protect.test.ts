// The parameter `protect`, with a replicated disk. The tests share one cluster.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { beforeAll, expect, test } from 'vitest';
import { PROJECT } from '../../lab/project.js';
import { VERIFIER_DISK_SIZE, WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { ClusterActions } from '../cluster-actions.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { expectRefusedMove } from '../refused-move.js';

const WAIT = { timeout_ms: 90_000 };
const POLL = { timeout: WAIT.timeout_ms, interval: 500 };
const IMAGE = '/var/lib/vm1.img';
const DAY_S = 86_400;

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ own_clocks: true });
  for (const node of guest.lab.nodes)
    await guest.lab.node(node).run(['truncate', '-s', VERIFIER_DISK_SIZE, IMAGE]);
  await guest.create({ disk: { source: IMAGE } }, { disk_mode: 'replicated' });
});
useProtectedGuest(() => guest);

const run = (node: string, command: string) => guest.lab.node(node).run(['bash', '-ec', command], WAIT);
const setProtect = (value: string) => run('n1', `pcs resource update ${RESOURCE} protect=${value}`);
const engineLog = (node: string) => run(node, `cat /var/log/kemari/${RESOURCE}.engine.log`);

/** Waits until both nodes report that protection is off, and returns the primary. */
async function turnedOff(): Promise<string> {
  for (const node of guest.lab.nodes)
    await expect.poll(() => run(node, 'kemari status'), POLL).toContain('NOT PROTECTED (turned off)');
  await guest.lab.settled(WAIT.timeout_ms);
  return await guest.primary();
}

test('the guest keeps its connections while protection goes off and on, and all reports tell why', async () => {
  const primary = await guest.primary();
  const secondary = guest.other(primary);
  const [traffic, actions] = [await startTraffic(guest), await ClusterActions.since(guest.lab)];
  await setProtect('false');
  await turnedOff();
  const began_ms = Date.now();
  const { generation } = await guest.engine(primary);
  for (const node of guest.lab.nodes) {
    const { exit_code, stdout } = await guest.lab.exec(node, ['kemari', 'status', '--check']);
    console.log(stdout);
    expect(exit_code).toBe(1);
    expect(stdout).toContain(`pcs resource update ${RESOURCE} protect=true`);
    expect(await run(node, 'kemari metrics')).toContain(`kemari_vm_protection_off{vm="${RESOURCE}"} 1`);
  }
  const drill = await guest.lab.exec(primary, ['kemari', 'drill', RESOURCE, '--yes']);
  expect(drill.exit_code).not.toBe(0);
  expect(drill.stderr).toContain('protect=true');
  await expectRefusedMove(guest, primary, secondary);

  // Neither an invalid value nor a new supervisor may start a replica.
  await setProtect('perhaps');
  await expect.poll(() => run(primary, 'kemari status'), POLL).toContain('protect keeps its previous value');
  await run(primary, `kill -KILL "$(pgrep --full 'supervis[e]')"`);
  // The engine would probe a node that it avoids after 15 s, and accept it 10 s later.
  await sleep(Math.max(began_ms + 28_000 - Date.now(), 5000));
  await turnedOff();
  expect(await guest.engine(primary)).toMatchObject({ state: 'solo', generation });

  await setProtect('true');
  expect(await guest.protected()).toBe(primary);
  await traffic.answered(50);
  expect((await engineLog(primary)).match(/"has_base":\w+/g)).toEqual([
    '"has_base":false',
    '"has_base":true',
  ]);
  expect((await actions.list()).filter((action) => action !== `promote ${primary}`)).toEqual([]);
});

test('a standby of the primary moves the guest with all its writes, and protection stays off', async () => {
  await setProtect('false');
  const primary = await turnedOff();
  const secondary = guest.other(primary);
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(500);
  await run(primary, `pcs node standby ${primary}`);
  await guest.promotedOn(secondary);
  await verifier.waitForEntries(100);
  await guest.lab.settled(WAIT.timeout_ms);
  await run(primary, `pcs node unstandby ${primary}`);
  await guest.state(primary, ['empty'], WAIT.timeout_ms);
  expect(await turnedOff()).toBe(secondary);
  await verifier.close();
  expect(await guest.coldBoots()).toBe(1);
  expect(await run(primary, 'crm_mon -1')).not.toContain('Failed');

  // The other node's disk is stale now. A shutdown must not resync it, and a boot must not use it.
  const more = await WriteVerifier.open(guest.lab);
  await more.waitForEntries(500);
  await more.close();
  const syncs = async () => (await engineLog(secondary)).split('starting initial sync').length;
  const before = await syncs();
  await run(primary, `pcs resource disable ${RESOURCE}-clone --wait`);
  await run(
    primary,
    `pcs constraint location ${RESOURCE}-clone rule id=stale role=Promoted score=500 '#uname' eq ${primary}`,
  );
  await run(primary, `pcs resource enable ${RESOURCE}-clone`);
  expect(await turnedOff()).toBe(secondary);
  expect(await syncs()).toBe(before);
  const booted = await WriteVerifier.open(guest.lab);
  expect(booted.entries).toBe(more.entries);
  await booted.close();
  await run(primary, 'pcs constraint remove stale');
  await setProtect('true');
});

test('the wait before Pacemaker stops gives the guest a replica', async () => {
  const traffic = await startTraffic(guest);
  await setProtect('false');
  const primary = await turnedOff();
  expect(await run(primary, 'kemari await-replicas')).toContain('no guest waits for a replica');
  expect(await guest.engine(primary)).toMatchObject({ state: 'protected' });
  // After this role reversal, the new primary has a replica to give up.
  await guest.protected();
  await run(
    primary,
    `crm_resource --move --promoted --resource ${RESOURCE}-clone --node ${guest.other(primary)}`,
  );
  await guest.promotedOn(guest.other(primary));
  await run(primary, `crm_resource --clear --resource ${RESOURCE}-clone`);
  expect(await turnedOff()).toBe(guest.other(primary));
  await traffic.answered(50);
  await setProtect('');
});

test("the manual's rule follows the time of day, and a value from pcs overrides it", async () => {
  const page = readFileSync(join(PROJECT, 'docs/operations.md'), 'utf8');
  const [, commands = ''] = /### By the time of day[^]*?```sh\n([^]*?)```/.exec(page) ?? [];
  const [, removal = ''] = /`(cibadmin --delete .*vm1-night.*)`/.exec(page) ?? [];
  const [hours = 0, minutes = 0, seconds = 0] = (await run('n1', 'date +%T')).split(':').map(Number);
  const midnight_ms = Date.now() + (DAY_S - hours * 3600 - minutes * 60 - seconds) * 1000;
  const setClocksBefore = (hour: number) => {
    const offset_s = Math.round((midnight_ms - Date.now()) / 1000) + hour * 3600 - 8;
    return Promise.all(guest.lab.nodes.map((node) => guest.lab.setClock(node, offset_s)));
  };
  const [traffic, boots] = [await startTraffic(guest), await guest.coldBoots()];
  const primary = await guest.primary();
  await setClocksBefore(0.5);
  await run('n1', commands.replace('1min', '5s'));
  await guest.lab.settled(WAIT.timeout_ms);
  expect(await guest.protected()).toBe(primary);

  await setClocksBefore(1);
  await turnedOff();
  await setProtect('true');
  await guest.protected();
  await setProtect('');
  await turnedOff();
  await setClocksBefore(4);
  expect(await guest.protected()).toBe(primary);
  await run('n1', removal);
  expect(await run('n1', 'cibadmin --query --scope resources')).not.toContain('protect');
  await traffic.answered(50);
  expect(await guest.coldBoots()).toBe(boots);
});
