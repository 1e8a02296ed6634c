// An unhealthy guest must be restarted, because its replica has the same fault. A guest with suspended output counts
// as healthy and may only be paused.
import { beforeAll, expect, test } from 'vitest';
import { domainPath } from '../../lab/kemari/domain.js';
import { AGENT } from '../../lab/kemari/install.js';
import { nodeAddress, nodeNumber } from '../../lab/networks.js';
import { Traffic } from '../../lab/traffic/traffic.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { useProtectedGuest, startTraffic } from '../hooks.js';

const SCRIPT = '/etc/kemari/is-well';
const HOST_SCRIPT = '/etc/kemari/host-is-well';
/** The host health script fails while this file exists. */
const HOST_WARNING_FLAG = '/run/failing';
/** The guest health script fails while this file exists. */
const UNHEALTHY_FLAG = '/run/sick';
/** The guest health script creates this file on each run. */
const RAN_FLAG = '/run/asked';

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ sync_attributes: false });
  const script = `#!/bin/sh\n[ -n "$OCF_RESKEY_monitor_scripts" ] || exit 4\ntouch ${RAN_FLAG}\n! test -e ${UNHEALTHY_FLAG} || { echo no answer; exit 1; }\n`;
  const names = guest.lab.nodes
    .map((name) => `${nodeAddress('sync', nodeNumber(name))} ${name}-checkpoints\n`)
    .join('');
  for (const name of guest.lab.nodes) {
    const node = guest.lab.node(name);
    await node.run(['install', '-D', '-m', '755', '/dev/null', SCRIPT]);
    await node.run(['tee', SCRIPT], { input: script });
    await node.run(['install', '-D', '-m', '755', '/dev/null', HOST_SCRIPT]);
    await node.run(['tee', HOST_SCRIPT], { input: `#!/bin/sh\n! test -e ${HOST_WARNING_FLAG}\n` });
    await node.run(['tee', '-a', '/etc/hosts'], { input: names });
  }
  await guest.create(
    {},
    {
      monitor_scripts: SCRIPT,
      host_scripts: HOST_SCRIPT,
      migration_network_suffix: '-checkpoints',
    },
  );
  const deepMonitor = ['monitor', 'interval=7s', 'timeout=20s', 'role=Promoted', 'OCF_CHECK_LEVEL=20'];
  // The default level 20 monitor stays. pcs needs --force for a second one.
  await guest.lab.node('n1').run(['pcs', 'resource', 'op', 'add', RESOURCE, ...deepMonitor, '--force']);
});
useProtectedGuest(() => guest);

test('freeze_timeout pauses the guest and reports it as degraded until the link recovers', async () => {
  const { lab } = guest;
  await lab.node('n1').run(['pcs', 'resource', 'update', RESOURCE, 'freeze_timeout=2s']);
  const primary = await guest.protected();
  const { engine_id } = await guest.engine(primary);
  await waitFor('the reload', async () => (await guest.engine(primary)).tuning.freeze_timeout_ms === 2000, {
    timeout_ms: 30_000,
  });
  const traffic = await startTraffic(guest);
  await guest.forbidSolo(primary);
  await lab.power.cut(guest.other(primary), 'sync');
  await waitFor(
    'a paused guest in crm_mon',
    async () => {
      const text = await lab.node(primary).run(['crm_mon', '-1A']);
      const failure = (await lab.status(primary)).failures.find(({ exit_code }) => exit_code === 191);
      return (
        /frozen since [^,]*Z, paused/.test(text) &&
        failure?.exit_reason.includes('the guest is paused') === true
      );
    },
    { timeout_ms: 60_000 },
  );
  expect((await guest.engine(primary)).guest).toBe('paused');
  const level20 = [
    'OCF_ROOT=/usr/lib/ocf',
    `OCF_RESOURCE_INSTANCE=${RESOURCE}`,
    `OCF_RESKEY_config=${domainPath(RESOURCE)}`,
    `OCF_RESKEY_monitor_scripts=${SCRIPT}`,
    'OCF_RESKEY_CRM_meta_interval=7000',
    'OCF_RESKEY_CRM_meta_timeout=20000',
    'OCF_CHECK_LEVEL=20',
  ];
  // No level 20 monitor may run the scripts now, because they would report the paused guest as unhealthy.
  await lab.node(primary).run(['touch', UNHEALTHY_FLAG]);
  await lab.node(primary).run(['rm', '--force', RAN_FLAG]);
  // The level 0 monitor is more frequent, so it alone reports the degraded state.
  expect(await lab.exec(primary, ['env', ...level20, AGENT, 'monitor'])).toMatchObject({ exit_code: 8 });
  expect(await lab.exec(primary, ['test', '-e', RAN_FLAG])).toMatchObject({ exit_code: 1 });
  expect(await guest.supervisorLogs()).not.toContain('the guest is unhealthy');
  await lab.node(primary).run(['rm', UNHEALTHY_FLAG]);
  expect(await guest.primary()).toBe(primary);
  await lab.power.uncut(guest.other(primary), 'sync');
  await traffic.answered(50);
  await guest.allowSolo(primary);
  expect(await guest.protected()).toBe(primary);
  await waitFor(
    'the health script to run again',
    async () => (await lab.exec(primary, ['test', '-e', RAN_FLAG])).exit_code === 0,
    {
      timeout_ms: 60_000,
    },
  );
  expect((await guest.engine(primary)).engine_id).toBe(engine_id);
});

test('an unhealthy guest is restarted, and its replica is not promoted', async () => {
  await Traffic.guestIsUp(guest.lab);
  const before = await guest.hotPromotions();
  const primary = await guest.primary();
  const { generation } = await guest.engine(primary);
  const everywhere = (...command: readonly string[]) =>
    Promise.all(guest.lab.nodes.map((node) => guest.lab.node(node).run(command)));
  await everywhere('touch', UNHEALTHY_FLAG);
  const failure = await waitFor(
    'the monitor failure in crm_mon',
    async () => (await guest.lab.status(primary)).failures.find(({ exit_code }) => exit_code === 9),
    { timeout_ms: 60_000 },
  );
  expect(failure.exit_reason).toBe(`monitor script ${SCRIPT} failed (exit 1): no answer`);
  await waitFor(
    'the guest to restart',
    async () => {
      const engines = await Promise.all(guest.lab.nodes.map((node) => guest.engine(node)));
      return engines.some((engine) => engine.role === 'primary' && engine.generation > generation);
    },
    { timeout_ms: 120_000 },
  );
  await everywhere('rm', UNHEALTHY_FLAG);
  await guest.protected();
  await Traffic.guestIsUp(guest.lab);
  expect(await guest.hotPromotions()).toBe(before);
  for (const node of guest.lab.nodes) expect(await guest.lab.power.isOn(node)).toBe(true);
  const consoles = await everywhere('cat', `/var/log/kemari/${RESOURCE}.console`);
  expect(consoles.join('')).toContain('POWER BUTTON');
  await guest.lab.node('n1').run(['pcs', 'resource', 'cleanup', RESOURCE]);
  await guest.lab.settled(60_000);
});

test('a host health warning causes a switchover without a failback', async () => {
  const primary = await guest.protected();
  const secondary = guest.other(primary);
  const traffic = await startTraffic(guest);
  await guest.lab.node(primary).run(['touch', HOST_WARNING_FLAG]);
  await guest.promotedOn(secondary);
  await traffic.answered(100);
  expect(await guest.protected()).toBe(secondary);
  await guest.lab.settled(60_000);
  expect(await guest.primary()).toBe(secondary);
  await guest.lab.node(primary).run(['rm', HOST_WARNING_FLAG]);
});
