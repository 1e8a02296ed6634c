// Two VMs without a witness. vm1 is the application, and vm2 is its database.
import { beforeAll, expect, test } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand, moveCommand } from '../../lab/kemari/resource.js';
import { waitFor } from '../../lab/wait-for.js';
import { WAIT, awaitReason, awaitService, shell, useCluster } from '../admin/boot-steps.js';
import { startTraffic } from '../hooks.js';
import { ProtectedGuest } from '../protected-guest.js';
import { expectRebootOfPassiveHostToBeHarmless } from './host-shutdown.js';

const SCRIPT = '/srv/db-check';
const SERVES = '/srv/db-serves';

let app: ProtectedGuest;
let db: ProtectedGuest;
beforeAll(async () => {
  app = await ProtectedGuest.hosts();
  db = new ProtectedGuest(app.lab, 2);
});
useCluster(() => app);

const run = (line: string) => shell(app, 'n1', line);

test('a guest that is still in its firmware is shut down by a later press of the power button', async () => {
  const xml = domainXml({ number: 2 });
  await writeDomain(db.lab, 'vm2', xml.replace('</os>', "<bootmenu enable='yes' timeout='15000'/></os>"));
  await db.lab.node('n1').run(createCommand('vm2'));
  await waitFor('the boot', () => db.primary(), WAIT);
  await db.lab
    .node('n1')
    .run('pcs resource disable vm2-clone --wait=200'.split(' '), { timeout_ms: 210_000 });
  expect(await db.supervisorLogs()).toContain('the guest has powered itself off');
  await writeDomain(db.lab, 'vm2', xml);
});

test('the application boots only when the database serves', async () => {
  await run(`printf '#!/bin/sh\\ntest -e ${SERVES}\\n' >${SCRIPT}; chmod 755 ${SCRIPT}`);
  await run(`pcs resource update vm2 monitor_scripts=${SCRIPT}`);
  await writeDomain(app.lab, 'vm1', domainXml());
  await app.lab.node('n1').run(createCommand('vm1', { boot_after: 'vm2' }));
  await awaitReason(app, 'n1', 'vm1 boots after vm2');

  const boots = await db.coldBoots();
  await run('pcs resource enable vm2-clone');
  await waitFor('the boot of the database', async () => (await db.coldBoots()) > boots, WAIT);
  await awaitService(db);
  expect(await run('crm_mon -1A')).toMatch(/master-vm1\s*: -INFINITY[^]*master-vm1\s*: -INFINITY/);
  expect(await app.coldBoots()).toBe(0);
  await run(`touch ${SERVES}`);
  await app.protected();
});

test('the application keeps running, fails over and gets a new replica, whatever the database does', async () => {
  const primary = await app.protected();
  const traffic = await startTraffic(app);
  const failed = await db.protected();
  await db.killQemu(failed);
  await db.promotedOn(db.other(failed));
  await db.protected();
  await run('pcs resource disable vm2-clone --wait');
  expect(await app.promotions()).toBe(1);

  await app.killQemu(primary);
  await app.promotedOn(app.other(primary));
  await app.protected();
  await app.lab.node(primary).run(moveCommand('vm1', primary));
  await traffic.answered(50);
  expect(await app.coldBoots()).toBe(1);
});

test('the remedy boots the application without the database', async () => {
  await run('pcs resource disable vm1-clone --wait; pcs resource enable vm1-clone');
  const { next_step } = await awaitReason(app, 'n1', 'vm1 boots after vm2');
  await run(/pcs .*/.exec(next_step ?? '')?.[0] ?? 'false');
  await app.protected();
});

test('the guest keeps running while the passive host reboots in maintenance mode', async () => {
  await app.protected();
  await expectRebootOfPassiveHostToBeHarmless(app);
});
