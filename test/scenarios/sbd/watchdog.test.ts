// Two nodes with diskless SBD, a quorum device and a witness. The tests share one site of emulated hosts.
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFailed, test } from 'vitest';
import type { Finding } from '../../../src/doctor/finding.js';
import { SLOWDOWN, WAIT } from '../../host-vm/site/host.js';
import { Site } from '../../host-vm/site/site.js';
import { copyKey } from '../../lab/kemari/install.js';
import { WITNESS_KEY } from '../../lab/kemari/witness.js';
import { duringSlowAction } from '../../lab/slow-action.js';
import { assertConnectionIntact } from '../../lab/traffic/answers.js';
import { Traffic } from '../../lab/traffic/traffic.js';
import { capBackoff, WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import { say } from '../host-vm-cluster.js';
import { RESOURCE } from '../protected-guest.js';
import { SplitBrainDetector } from '../split-brain-detector.js';
import { SbdCluster, SELDOM, type Fencing } from './cluster.js';
import { addDeadControllers, unansweredRequests } from './dead-controller.js';
import { follow } from './manual.js';
import { Resets } from './resets.js';
import { bootHosts, createGuest, removeGuest } from './setup.js';

const HOUR_MS = 3_600_000;
/** Each reply needs a checkpoint, which takes the only CPU from the cluster. */
const PAUSE_S = 2;
/** An exit code of `kemari fence-peer`. */
const RUNS_WITHOUT_REPLICA = 3;

let site: Site;
let cluster: SbdCluster;
let failed = false;

beforeAll(async () => {
  site = await Site.create();
  cluster = new SbdCluster(site);
  await bootHosts(site);
  await follow(site, 'getting-started.md', 'Create the cluster');
  await follow(site, 'getting-started.md', 'Add the third machine');
  await follow(site, 'sbd.md', 'Set up SBD');
  await follow(site, 'getting-started.md', 'Create the bridge');
  // `kemari adopt` would copy the key to the second node.
  await copyKey(site.lab, WITNESS_KEY);
  await createGuest(site, 'replicated');
}, 2 * HOUR_MS);
afterAll(() => site.down());
beforeEach(({ skip }) => {
  skip(failed, 'an earlier test has failed on this site');
  onTestFailed(() => {
    failed = true;
  });
});

/**
 * Runs `fault` while one client counts and another writes to the guest's disk. `fault` must leave all hosts on.
 * Afterwards, the guest must be protected and armed, on the same connection and with every acknowledged write.
 * @param fault gets a function that waits for new replies of the guest
 * @param expected `spared` lists the nodes that must not restart
 */
async function survive(
  expected: { readonly primary: string; readonly spared: readonly string[] },
  fault: (answered: () => Promise<void>) => Promise<void>,
): Promise<void> {
  const { lab } = site;
  const bootIds = () => Promise.all(expected.spared.map((node) => site.node(node).bootId()));
  const boot_ids = await bootIds();
  const cold_boots = await cluster.guest.coldBoots();
  await capBackoff(lab);
  const traffic = await Traffic.start(lab, { interval_us: PAUSE_S * 1e6 });
  const writer = await WriteVerifier.open(lab, 'file', { pause_s: PAUSE_S });
  await writer.waitForEntries(3);
  const detector = await SplitBrainDetector.since(cluster.guest);
  // The first reply may have left the old primary before the fault.
  const answered = () => traffic.answered(2, WAIT.timeout_ms);

  await fault(answered);
  await Promise.all(site.machines.map((name) => site.node(name).booted()));
  expect(await cluster.protected(expected.primary)).toMatchObject({ primary: expected.primary, armed: true });
  await answered();

  say(
    `the longest gap took ${Math.round(traffic.answers.longestGap_ms(0, Infinity) / SLOWDOWN)} ms of the hosts' time`,
  );
  assertConnectionIntact(await traffic.stop());
  // The writer gives up after a minute of real time, and a watchdog fencing takes longer.
  await writer.closeAfterOutage();
  await detector.check();
  expect(await bootIds()).toEqual(boot_ids);
  expect(await cluster.guest.coldBoots()).toBe(cold_boots);
  const engines = await Promise.all(site.nodes.map((node) => cluster.guest.engine(node)));
  expect(site.nodes.filter((_, index) => engines[index]?.guest === 'running')).toEqual([expected.primary]);
}

/**
 * Waits until `node` has reset itself, which must happen during its fencing. Then keeps it off until the fencing has ended.
 * An emulated host boots much faster than a server, and would otherwise need SBD_DELAY_START.
 */
async function resetWithSlowFirmware(node: string, resets: Resets, fencing: Fencing): Promise<void> {
  await resets.first();
  await site.node(node).cutPower();
  expect(await fencing.state()).toBe('pending');
  expect(await fencing.result()).toBe('success');
  await site.node(node).powerOn();
}

const kemari = (node: string, ...words: string[]) => site.node(node).run(['kemari', ...words]);

describe('a cluster with diskless SBD', { timeout: HOUR_MS }, () => {
  test('tune arms the pair and resets no node', async () => {
    const { primary } = await cluster.protected();
    await survive({ primary, spared: site.nodes }, async () => {
      say(await kemari('n1', 'tune', '--apply'));
    });
    expect(JSON.parse(await kemari('n1', 'tune', '--json'))).toMatchObject({ changes: [] });
    for (const node of site.nodes) {
      expect(await site.node(node).run(['corosync-cmapctl', '-g', 'runtime.config.totem.token'])).toMatch(
        /= 1000$/,
      );
      // pcsd takes most of a minute of each boot, and no later command needs it.
      await site.node(node).run(['sh', '-ec', 'rm /etc/systemd/system/*.wants/pcsd*; sync']);
    }
  });

  test('doctor finds nothing bad', async () => {
    for (const node of site.nodes) {
      const { stdout } = await site.exec(node, ['kemari', 'doctor', '--json']);
      const findings = JSON.parse(stdout) as Finding[];
      expect(findings.map(({ about }) => about).join(' ')).toMatch(/sbd|watchdog/);
      expect(findings.filter(({ verdict }) => verdict === 'bad')).toEqual([]);
    }
  });

  test('after a power cut, the guest answers before the fencing has ended', async () => {
    const { primary, secondary } = await cluster.protected();
    const fencing = await cluster.nextFencing(primary);
    await survive({ primary: secondary, spared: [secondary] }, async (answered) => {
      await site.node(primary).cutPower();
      await answered();
      expect(await fencing.state()).toBe('pending');
      const view = await site.exec(secondary, ['kemari', 'fence-peer', RESOURCE, '--dry-run']);
      expect(view.stdout).toContain('its last fencing, reboot, is pending');
      expect(view.exit_code).toBe(RUNS_WITHOUT_REPLICA);
      expect(await fencing.result()).toBe('success');
      await site.node(primary).powerOn();
    });
    const history = JSON.parse(await kemari(secondary, 'history', '--json')) as { kind: string }[];
    expect(history.findLast(({ kind }) => kind === 'failover')).toMatchObject({
      from: primary,
      node: secondary,
    });
  });

  test('the watchdog resets a frozen primary before it counts as fenced', async () => {
    const { primary, secondary } = await cluster.protected();
    const fencing = await cluster.nextFencing(primary);
    const resets = await Resets.of(site.node(primary));
    await survive({ primary: secondary, spared: [secondary] }, async (answered) => {
      await site.node(primary).freeze();
      await Promise.all([answered(), resetWithSlowFirmware(primary, resets, fencing)]);
    });
    expect(await resets.list()).toEqual(['watchdog']);
  });

  test('after a lost sync link, a split resets the secondary although it has the lower node id', async () => {
    await cluster.moveTo('n2');
    const fencing = await cluster.nextFencing('n1');
    const resets = await Resets.of(site.node('n1'));
    await survive({ primary: 'n2', spared: ['n2'] }, async (answered) => {
      await site.split('sync');
      await answered();
      expect(await cluster.guest.engine('n2')).toMatchObject({ state: 'solo' });
      await site.split('ring');
      expect(await resets.first()).not.toBe('reboot');
      expect(await fencing.result()).toBe('success');
      await answered();
      await site.join();
    });
    expect(await resets.list()).toHaveLength(1);
  });

  test('in a split, the node without the vote resets before it counts as fenced', async () => {
    // The quorum device prefers the lowest node id.
    await cluster.moveTo('n2');
    const fencing = await cluster.nextFencing('n2');
    const resets = await Resets.of(site.node('n2'));
    await survive({ primary: 'n1', spared: ['n1'] }, async (answered) => {
      await site.split('ring', 'sync');
      expect(await resets.first()).not.toBe('reboot');
      expect(await fencing.state()).toBe('pending');
      expect(await fencing.result()).toBe('success');
      await answered();
      await site.join();
    });
    expect(await resets.list()).toHaveLength(1);
  });

  test('a rolling reboot resets no node', async () => {
    const { primary, secondary } = await cluster.protected();
    const resets = await Promise.all(site.nodes.map((node) => Resets.of(site.node(node))));
    await survive({ primary: secondary, spared: [] }, async (answered) => {
      // These are the steps of "Rolling upgrade" in docs/upgrading.md.
      for (const node of [secondary, primary]) {
        const host = site.node(node);
        const reset = await Resets.of(host);
        await host.run(['pcs', 'node', 'standby', node, '--wait']);
        await host.run(['sh', '-c', 'while pidof kemari-engine >/dev/null; do sleep 1; done']);
        // The reboot may close the connection before the command has returned.
        await host.exec(['systemctl', 'reboot']);
        await reset.first();
        await host.booted();
        await answered();
        await site.node(cluster.guest.other(node)).run(['pcs', 'node', 'unstandby', node]);
        await cluster.protected(cluster.guest.other(node));
      }
    });
    expect(await Promise.all(resets.map((one) => one.list()))).toEqual([['reboot'], ['reboot']]);
  });

  test('drill --fence passes', async () => {
    const { primary, secondary } = await cluster.protected();
    const fencing = await cluster.nextFencing(primary);
    const resets = await Resets.of(site.node(primary));
    await survive({ primary: secondary, spared: [secondary] }, async () => {
      const [output] = await Promise.all([
        kemari(secondary, 'drill', RESOURCE, '--fence', '--yes'),
        resetWithSlowFirmware(primary, resets, fencing),
      ]);
      say(output);
      expect(output).toContain(`the guest kept running on ${secondary}`);
    });
    expect(await resets.list()).toHaveLength(1);
  });

  test('while Pacemaker is busy, the guest fails over and its old primary is fenced', async () => {
    // A new DC would not wait for the action of the old one.
    const { dc = '' } = await site.status('n1');
    const { primary, secondary } = await cluster.moveTo(cluster.guest.other(dc));
    const fencing = await cluster.nextFencing(primary);
    await survive({ primary: secondary, spared: [secondary] }, async (answered) => {
      await duringSlowAction(site.lab, secondary, async () => {
        await site.node(primary).cutPower();
        await answered();
        expect(await fencing.state()).toBe('pending');
        expect(await fencing.result()).toBe('success');
      });
      await site.node(secondary).run(['pcs', 'resource', 'delete', 'slow']);
      await site.node(primary).powerOn();
    });
  });

  test('the loss of the third machine resets no node', async () => {
    const { primary } = await cluster.protected();
    const votes = () => site.node(primary).run(['corosync-quorumtool', '-s']);
    const check = async () => (await site.exec(primary, ['kemari', 'status', '--check'])).exit_code;
    await survive({ primary, spared: site.nodes }, async (answered) => {
      await site.node('qnetd').cutPower();
      await waitFor('the lost vote', async () => /Total votes:\s+2\b/.test(await votes()), SELDOM);
      // A node that sbd has given up resets within SBD_WATCHDOG_TIMEOUT.
      await site.node(primary).run(['sleep', '20']);
      await answered();
      expect(await check()).toBe(1);
      await site.node('qnetd').powerOn();
      await site.node('qnetd').booted();
      // `status --wait` waits for the arming only after a sync, and this guest has stayed protected.
      await waitFor('the pair to arm again', async () => (await check()) === 0, SELDOM);
    });
  });

  test('behind a dead IPMI controller, the watchdog ends the fencing and a failover journal merges', async () => {
    await removeGuest(site);
    await addDeadControllers(site);
    await follow(site, 'sbd.md', 'SBD behind IPMI');
    await createGuest(site, 'shared');
    say(await kemari('n1', 'tune', '--apply', '--failover-journal'));
    const { primary, secondary } = await cluster.protected();
    const fencing = await cluster.nextFencing(primary);
    const journal = async () => (await cluster.guest.engine(secondary)).journal?.state;
    await survive({ primary: secondary, spared: [secondary] }, async (answered) => {
      await site.node(primary).cutPower();
      await answered();
      expect(await journal()).toBe('waiting');
      expect(await fencing.state()).toBe('pending');
      expect(await fencing.result()).toBe('success');
      await waitFor('the merge', async () => (await journal()) === undefined, SELDOM);
      await site.node(primary).powerOn();
    });
    expect(await unansweredRequests(site, secondary)).toBeGreaterThan(0);
  });
});
