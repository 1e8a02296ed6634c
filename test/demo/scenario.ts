// The demo scenario: protect a guest, cut its host's power, let the host rejoin and switch back. One TCP connection
// stays open throughout.
import { setTimeout as sleep } from 'node:timers/promises';
import { promotedNode } from '../lab/cluster-status.js';
import { configureFencing } from '../lab/fencing.js';
import { publishSyncAddresses } from '../lab/kemari/sync-network.js';
import { domainPath, domainXml, writeDomain } from '../lab/kemari/domain.js';
import { installKemari } from '../lab/kemari/install.js';
import { createCommand, moveCommand, waitUntilPlaced } from '../lab/kemari/resource.js';
import { resourceStatus, waitUntilProtected, type EngineStatus } from '../lab/kemari/status.js';
import { WITNESS_KEY, setUpWitnesses } from '../lab/kemari/witness.js';
import type { Lab } from '../lab/lab.js';
import { QNETD_ADDRESS } from '../lab/networks.js';
import type { PowerEvent } from '../lab/power/client.js';
import type { LabOptions } from '../lab/settings.js';
import { loadThresholdApplied } from '../lab/throttle.js';
import { Traffic } from '../lab/traffic/traffic.js';
import { waitFor } from '../lab/wait-for.js';
import { ProtectedGuest } from '../scenarios/protected-guest.js';
import { watchCluster } from './cluster-watch.js';
import { engineExtraMemory_mib, monitorTime_ms } from './footprint.js';
import { seconds, type Reporter } from './reporter.js';
import type { DemoResult } from './result.js';

const RESOURCE = 'vm1';
const STATUS = ['kemari', 'status'];
const GUEST_MIB = 256;
const PROTECTED_SPAN_MS = 4000;
const AFTER_SPAN_MS = 2000;

/** The timers are those that `kemari tune` chooses. To change them, it would need pcsd, which starts slowly. */
export const DEMO_CLUSTER: LabOptions = {
  ...{ qdevice: true, fence_duration_s: 10 },
  ...{ token_ms: 1000, consensus_ms: 1200, qdevice_timeout_ms: 1750 },
};

export class DemoScenario {
  readonly #lab: Lab;
  readonly #reporter: Reporter;
  readonly #power: PowerEvent[] = [];
  #checkpoints = 0;

  constructor(lab: Lab, reporter: Reporter) {
    this.#lab = lab;
    this.#reporter = reporter;
    lab.power.watch((event) => this.#power.push(event));
  }

  async run(): Promise<{ result: DemoResult; survivor: string }> {
    const lab = this.#lab;
    const reporter = this.#reporter;
    await this.#prepare();
    const first = await this.#create();
    const survivor = lab.nodes.find((node) => node !== first) ?? '';

    await this.#tune();
    const unthrottled = loadThresholdApplied(lab);

    reporter.title('Traffic: one TCP connection to a counter in the guest');
    await reporter.wait('boot the guest', Traffic.guestIsUp(lab));
    const monitor_p50_ms = await monitorTime_ms(lab, first, RESOURCE);
    const traffic = await Traffic.start(lab);
    const phase = await this.#protectedPhase(traffic, first);
    const extra_mib = await Promise.all(lab.nodes.map((node) => engineExtraMemory_mib(lab, node, GUEST_MIB)));

    await reporter.wait('wait until Pacemaker uses the new load-threshold', unthrottled);
    const failover = await this.#failover(traffic, first, survivor);
    const reprotect_ms = await this.#rejoin(traffic, first, survivor);
    const reprotected = (await resourceStatus(lab, survivor, RESOURCE)).engine?.state === 'protected';
    const planned_move_gap_ms = await this.#move(traffic, survivor, first);

    const verdict = await traffic.stop();
    return {
      survivor,
      result: {
        connection_survived: verdict.broken === undefined && verdict.garbage.length === 0,
        answers: verdict.answered,
        answers_lost: verdict.answers_lost,
        answers_repeated: verdict.answers_repeated,
        ...failover,
        reprotected,
        reprotect_ms,
        planned_move_gap_ms: rounded(planned_move_gap_ms),
        checkpoints: this.#checkpoints,
        ...phase,
        engine_extra_memory_mib: Math.max(...extra_mib),
        monitor_p50_ms,
      },
    };
  }

  async #prepare(): Promise<void> {
    const lab = this.#lab;
    this.#reporter.title(
      `Two hosts with Pacemaker, a quorum device, and fencing that takes ${lab.settings.fence_duration_s} s`,
    );
    await this.#reporter.wait(
      'install Kemari, the guest image and a shared key (kemari keygen) on both hosts',
      Promise.all([configureFencing(lab), installKemari(lab), publishSyncAddresses(lab)]),
    );
    await writeDomain(lab, RESOURCE, domainXml());
    this.#reporter.say(
      `the guest's libvirt domain XML is ${domainPath(RESOURCE)}, the same file on both hosts`,
    );
    this.#reporter.say('the node attribute kemari-sync-address puts checkpoints on a network of their own');
    this.#reporter.command('n1', ['kemari', 'keygen', '--witness']);
    this.#reporter.say(`copy ${WITNESS_KEY} to n2 and to the quorum device's host, ${QNETD_ADDRESS}`);
    this.#reporter.command(QNETD_ADDRESS, ['kemari', 'witness']);
    await this.#reporter.wait('start the witness', setUpWitnesses(lab));
  }

  async #tune(): Promise<void> {
    const reporter = this.#reporter;
    reporter.title('A failover that does not wait for the fencing');
    await this.#show('n1', ['kemari', 'tune', '--apply']);
    await reporter.wait('arm the pair', new ProtectedGuest(this.#lab).armed());
    await this.#show('n1', STATUS);
  }

  async #create(): Promise<string> {
    const lab = this.#lab;
    const reporter = this.#reporter;
    reporter.title('A protected virtual machine');
    const create = createCommand(RESOURCE);
    reporter.command('n1', create);
    await lab.node('n1').run(create);
    const promoted = await reporter.wait('start and promote', waitUntilPlaced(lab, 'n1', RESOURCE, 120_000));
    await reporter.wait(
      `initial sync from ${promoted} to the secondary`,
      waitUntilProtected(lab, promoted, RESOURCE, 120_000),
    );
    return promoted;
  }

  async #protectedPhase(traffic: Traffic, node: string) {
    const reporter = this.#reporter;
    const from_ms = Date.now();
    await reporter.wait('send requests to the protected guest', sleep(PROTECTED_SPAN_MS), () => {
      return `${traffic.answers.list.length} replies`;
    });
    const echo = traffic.answers.percentiles(from_ms, Date.now());
    const engine = await this.#engine(node);
    reporter.say(
      `${echo.count} replies, round trip ${echo.p50.toFixed(2)} ms; ${engine.checkpoints} checkpoints`,
    );
    return {
      pause_p50_ms: (engine.pause_us?.p50 ?? NaN) / 1000,
      pause_p99_ms: (engine.pause_us?.p99 ?? NaN) / 1000,
      echo_p50_ms: rounded(echo.p50),
      echo_p99_ms: rounded(echo.p99),
      accel: engine.accel,
    };
  }

  async #failover(traffic: Traffic, victim: string, survivor: string) {
    const lab = this.#lab;
    const reporter = this.#reporter;
    reporter.title(`Power failure of ${victim}, which runs the guest`);
    this.#checkpoints += (await this.#engine(victim)).checkpoints;
    let cut_ms = Date.now();
    const call = (text: string, time_ms = Date.now()): void => {
      reporter.say(`+${((time_ms - cut_ms) / 1000).toFixed(2)} s  ${text}`);
    };
    const stopWatching = await watchCluster(lab, survivor, call);
    cut_ms = Date.now();
    await lab.power.crash(victim);
    call(`power cut on ${victim}`, cut_ms);
    // Ignore replies that were in flight when the host failed.
    const dead_ms = Date.now();
    const wait = { timeout_ms: 60_000, interval_ms: 50 };
    const first = await waitFor(
      'a reply from the promoted guest',
      () => traffic.answers.firstAfter(dead_ms),
      wait,
    );
    const crash_to_first_reply_ms = first.arrived_ms - cut_ms;
    call('the guest replies again on the same connection', first.arrived_ms);
    await this.#show(survivor, ['crm_mon', '-1', '--include=none,nodes,resources']);
    reporter.say(`Pacemaker lists ${victim} as Promoted until it is fenced, but this is no split brain`);
    reporter.say(
      `the witness has granted the guest to ${survivor}, so ${victim} could release no output even if it still ran`,
    );
    await this.#show(survivor, STATUS);

    const solo_ms = Date.now();
    const back_ms = await reporter.wait(
      'run unprotected until the failed host is fenced and powers on',
      waitFor('power', () => this.#timeOf('on', victim, cut_ms), wait),
      () => `${traffic.answers.list.length} replies`,
    );
    stopWatching();
    const unprotected = traffic.answers.percentiles(solo_ms, back_ms);
    const promoted_node = promotedNode(await lab.status(survivor), RESOURCE) ?? '';
    // The power controller reports "off" when the fence device has finished.
    const fenced_ms = this.#timeOf('off', victim, cut_ms) ?? NaN;
    return {
      fenced: fenced_ms <= back_ms,
      answered_before_fencing: first.arrived_ms < fenced_ms,
      crash_to_fenced_ms: fenced_ms - cut_ms,
      promoted_node,
      crash_to_first_reply_ms: Math.round(crash_to_first_reply_ms),
      echo_unprotected_p50_ms: rounded(unprotected.p50),
    };
  }

  async #rejoin(traffic: Traffic, returned: string, survivor: string): Promise<number> {
    const lab = this.#lab;
    const reporter = this.#reporter;
    reporter.title(`${returned} rejoins the cluster`);
    const on_ms =
      this.#power.findLast((one) => one.event === 'on' && one.node === returned)?.time_ms ?? Date.now();
    let progress = '';
    const isProtected = async () => {
      const { engine } = await resourceStatus(lab, survivor, RESOURCE);
      progress = engine?.sync_progress ? `copied ${engine.sync_progress.percent}%` : '';
      return engine?.state === 'protected';
    };
    await reporter.wait(
      'boot the host and build a new replica while the guest runs',
      waitFor(`${RESOURCE} on ${survivor} to be protected`, isProtected, {
        timeout_ms: 90_000,
        interval_ms: 150,
      }),
      () => progress,
    );
    const protected_ms = Date.now();
    await waitUntilPlaced(lab, survivor, RESOURCE);
    await traffic.answered(1);
    reporter.say(`protected again, ${seconds(protected_ms - on_ms)} after power-on`);
    return protected_ms - on_ms;
  }

  async #move(traffic: Traffic, from: string, to: string): Promise<number> {
    const lab = this.#lab;
    const reporter = this.#reporter;
    reporter.title(`Switchover back to ${to}`);
    await sleep(AFTER_SPAN_MS);
    this.#checkpoints += (await this.#engine(from)).checkpoints;
    reporter.command(from, moveCommand(RESOURCE, to));
    const from_ms = Date.now();
    await reporter.wait('move', lab.node(from).run(moveCommand(RESOURCE, to)));
    const promoted = await waitUntilPlaced(lab, from, RESOURCE);
    if (promoted !== to) throw new Error(`the move left ${RESOURCE} on ${promoted}`);
    await traffic.answered(1);
    const gap_ms = traffic.answers.longestGap_ms(from_ms, Date.now());
    await reporter.wait(`protected on ${to}`, waitUntilProtected(lab, to, RESOURCE));
    await traffic.answered(100);
    this.#checkpoints += (await this.#engine(to)).checkpoints;
    reporter.say(`switchover complete; the downtime was ${Math.round(gap_ms)} ms`);
    return gap_ms;
  }

  async #show(node: string, command: readonly string[]): Promise<void> {
    this.#reporter.command(node, command);
    this.#reporter.output(await this.#lab.node(node).run(command));
  }

  async #engine(node: string): Promise<EngineStatus> {
    const { engine } = await resourceStatus(this.#lab, node, RESOURCE);
    if (!engine) throw new Error(`${RESOURCE} has no engine on ${node}`);
    return engine;
  }

  #timeOf(event: string, node: string, from_ms: number): number | undefined {
    return this.#power.find((one) => one.event === event && one.node === node && one.time_ms > from_ms)
      ?.time_ms;
  }
}

function rounded(value: number): number {
  return Math.round(value * 100) / 100;
}
