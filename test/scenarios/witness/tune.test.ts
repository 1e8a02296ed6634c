// `kemari tune` on two nodes with a quorum device, as pcs sets them up.
import { beforeAll, expect, test } from 'vitest';
import { parseCmap } from '../../../src/pacemaker/corosync-links.js';
import type { Outcome } from '../../../src/cli/tune-apply.js';
import type { Plan } from '../../../src/tune/plan.js';
import { setUpWitnesses } from '../../lab/kemari/witness.js';
import { QNETD_ADDRESS } from '../../lab/networks.js';
import { startPcsd } from '../../lab/pcsd.js';
import { hasVote } from '../../lab/qnetd.js';
import { waitFor } from '../../lab/wait-for.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest } from '../protected-guest.js';

const FENCE_DURATION_S = 4;
const WAIT = { timeout_ms: 90_000, interval_ms: 250 };
const DEFAULT_TIMERS = { token: 3000, consensus: 3600, pings: [750, 1500, 750, 1500], device: 10_000 };
const TUNED_TIMERS = { token: 1000, consensus: 1200, pings: [250, 500, 250, 500], device: 1750 };
const SHORT_TIMERS = { token: 300, consensus: 360, pings: [200, 380, 200, 380], device: 1250 };
const TUNED_SETTINGS = [
  'load-threshold=0%',
  'no-quorum-policy=freeze',
  'requires=quorum',
  'transition-delay=300ms',
  `witness=${QNETD_ADDRESS}`,
];

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts({
    default_timers: true,
    qdevice: true,
    fence_duration_s: FENCE_DURATION_S,
  });
  await setUpWitnesses(guest.lab);
  await guest.create();
});
useProtectedGuest(() => guest);

const tune = (node: string, ...args: string[]) => guest.lab.exec(node, ['kemari', 'tune', ...args]);
const report = async (node: string, ...args: string[]) =>
  JSON.parse((await tune(node, '--json', ...args)).stdout) as Plan & Outcome;

/** The values with which Corosync and corosync-qdevice run. */
async function timers(name: string) {
  const node = guest.lab.node(name);
  const cmap = parseCmap(await node.run(['corosync-cmapctl', 'runtime.config.totem']));
  const value = (key: string) => Number(cmap.get(`runtime.config.totem.${key}`));
  return {
    ...{ token: value('token'), consensus: value('consensus') },
    pings: [0, 1].flatMap((link) =>
      ['interval', 'timeout'].map((one) => value(`interface.${link}.knet_ping_${one}`)),
    ),
    device: Number(/HB interval:\s+(\d+)ms/.exec(await node.run(['corosync-qdevice-tool', '-sv']))?.[1]),
  };
}

async function expectTimers(expected: typeof DEFAULT_TIMERS): Promise<void> {
  for (const name of guest.lab.nodes) {
    await waitFor(`the vote for ${name}`, () => hasVote(guest.lab.node(name)), WAIT);
    expect(await timers(name)).toEqual(expected);
  }
}

async function settings(): Promise<string[]> {
  const cib = await guest.lab.node('n1').run(['cibadmin', '--query', '--scope', 'configuration']);
  const pairs = cib.matchAll(
    /name="(load-threshold|no-quorum-policy|requires|transition-delay|witness)" value="([^"]*)"/g,
  );
  return [...pairs].map(([, name = '', value = '']) => `${name}=${value}`).sort();
}

async function runAll(commands: readonly string[]): Promise<void> {
  await guest.lab.node('n1').run(['sh', '-ec', commands.join('\n')]);
}

test('without pcsd, tune makes the changes in the CIB and prints the other steps', async () => {
  await startTraffic(guest);
  const { exit_code, stdout } = await tune('n1', '--apply', '--json');
  const { errors, undo } = JSON.parse(stdout) as Outcome;
  expect(exit_code).toBe(1);
  expect(errors).toEqual([
    expect.stringContaining('set token: 1000'),
    expect.stringContaining('set timeout: 1750'),
  ]);
  expect(await settings()).toEqual(TUNED_SETTINGS);
  await expectTimers(DEFAULT_TIMERS);
  await runAll(undo);
  expect(await settings()).toEqual([]);
});

test('tune changes a running cluster, and its undo commands restore it', async () => {
  const { lab } = guest;
  await startPcsd(lab);
  await startTraffic(guest);
  expect((await tune('n1')).stdout).toContain('To make these changes, run: kemari tune --apply');
  expect(await settings()).toEqual([]);

  const { exit_code, stdout } = await tune('n1', '--apply');
  expect(exit_code).toBe(0);
  expect(stdout).toMatch(/^Running: crm_resource .*witness/m);
  await expectTimers(TUNED_TIMERS);
  expect(await settings()).toEqual(TUNED_SETTINGS);
  expect((await report('n2', '--apply')).changes).toEqual([]);

  const short = await report('n2', '--apply', '--token', '300');
  expect(short.errors).toEqual([]);
  await expectTimers(SHORT_TIMERS);
  await runAll(short.undo);
  await expectTimers(TUNED_TIMERS);

  await runAll(stdout.split('To undo the changes, run:\n').slice(1));
  await expectTimers(DEFAULT_TIMERS);
  expect(await settings()).toEqual([]);
  await lab.settled(WAIT.timeout_ms);
  expect(await guest.promotions()).toBe(1);
  for (const name of lab.nodes)
    expect(await lab.node(name).run(['cat', '/var/log/pacemaker/pacemaker.log'])).not.toMatch(
      /Quorum lost|state is now lost/,
    );
});

test('tune and doctor take the fence time from the last fencing', async () => {
  const primary = await guest.primary();
  expect((await report(primary)).fence_time).toEqual({ ms: 10_000, samples: 0 });
  await guest.lab.power.crash(guest.other(primary));
  await guest.state(primary, ['solo'], WAIT.timeout_ms);
  const { fence_time } = await report(primary);
  expect(fence_time.samples).toBe(1);
  // Pacemaker 2.1.5 records whole seconds.
  expect(fence_time.ms).toBeGreaterThan(1000 * (FENCE_DURATION_S - 1));
  const doctor = await guest.lab.exec(primary, ['kemari', 'doctor']);
  expect(doctor.stdout).toMatch(/^ok {4}gap: clients wait about [\d.]+ s if a primary fails/m);
});
