// Injects the fault of a drill and follows the recovery.
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../../common/clock.js';
import { AgentError, messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { Environment } from '../../common/paths.js';
import { printable } from '../../common/printable.js';
import type { Reporter } from '../../disks/reporter.js';
import { readOverview } from '../../monitoring/overview.js';
import { controllerState, IDLE } from '../../pacemaker/report-failure.js';
import { tool } from '../../pacemaker/tools.js';
import { obstacles } from '../check-protection.js';
import { clearProgress, show } from '../progress.js';
import type { RemoteShell } from '../rsh-option.js';
import { compareMemory } from './compare-memory.js';
import { cleanUp, readFailureRecords, type FailureRecords } from './failure-records.js';
import { isOver, type Observation } from './observation.js';
import { PingProbe, type PingRequest } from './ping-probe.js';
import type { Plan } from './plan.js';
import type { RelayRequest } from './protocol.js';
import { RelayClient } from './relay-client.js';
import { describeRecovery, FINISHING, type Findings } from './report.js';

export interface RunOptions {
  readonly env: Environment;
  readonly local_node: string;
  readonly rsh: RemoteShell;
  readonly ping: PingRequest | undefined;
  /** Counts from the fault. */
  readonly timeout_ms: number;
  readonly report: Reporter;
  readonly signal: AbortSignal;
}

interface Pending {
  /** What the drill is waiting for. A timeout reports these lines. */
  readonly lines: readonly string[];
  /** Replaces the lines in the progress output. */
  readonly shown?: readonly string[];
}

export class DrillRun {
  readonly #plan: Plan;
  readonly #options: RunOptions;
  readonly #relays = new Map<string, RelayClient>();
  readonly #observations = new Map<string, Observation>();
  readonly #findings: Findings;
  #ping: PingProbe | undefined;
  #began_ms = monotonic();
  /** The progress lines on the screen. */
  #shown: readonly string[] = [];
  /** What the drill is waiting for, with the causes. */
  #pending: readonly string[] = [];

  constructor(plan: Plan, options: RunOptions) {
    this.#plan = plan;
    this.#options = options;
    this.#findings = {
      observations: this.#observations,
      ping_gap_ms: null,
      ping_node: null,
      failures: [],
      unfinished: undefined,
    };
  }

  /**
   * @param verify repeats the checks. The operator or a password prompt may have taken minutes since the plan.
   * @throws AgentError only before the fault
   */
  async run(verify: () => Promise<void>): Promise<Findings> {
    try {
      const before = await this.#prepare(verify).catch((error: unknown) => {
        throw this.#options.signal.aborted ? new AgentError('refused', 'interrupted') : error;
      });
      try {
        if (await this.#inject()) await this.#follow(before);
      } catch (error) {
        // The relay has refused the kill.
        if (error instanceof AgentError && error.code === 'refused') throw error;
        this.#findings.unfinished = this.#adviceAfter(error);
      }
      return this.#findings;
    } finally {
      for (const relay of this.#relays.values()) relay.close();
    }
  }

  async #prepare(verify: () => Promise<void>): Promise<FailureRecords> {
    const { fence, target, vms } = this.#plan;
    const { ping, report, signal } = this.#options;
    // One at a time, because ssh may ask for a password.
    for (const node of new Set([...(fence ? [] : [target]), ...vms.map(({ survivor }) => survivor)]))
      await this.#ask(node, { command: 'hello' });
    if (ping !== undefined) {
      this.#ping = await PingProbe.start(ping, (node) => this.#relayOn(node), signal);
      this.#findings.ping_node = this.#ping.node;
    }
    await compareMemory(this.#plan, this.#relayOn(target), report, signal);
    clearProgress();
    const [before] = await Promise.all([readFailureRecords(), verify()]);
    for (const { resource, survivor } of vms)
      await this.#ask(survivor, { command: 'watch', resource, peer: target });
    await this.#ping?.restart();
    signal.throwIfAborted();
    return before;
  }

  /** @returns false if the fencing failed */
  async #inject(): Promise<boolean> {
    const { resource, fence, target, vms } = this.#plan;
    const { timeout_ms, signal } = this.#options;
    const what = fence ? `fencing ${target}` : `killing the engine and QEMU on ${target}`;
    void tool('logger', ['-t', 'kemari', '-p', 'daemon.notice', `${resource}: drill: ${what}`]).catch(
      () => '',
    );
    this.#began_ms = monotonic();
    this.#note([what]);
    if (!fence) {
      await this.#ask(target, { command: 'kill', resource, peer: vms[0]?.survivor ?? '' });
      return true;
    }
    try {
      await tool(
        'stonith_admin',
        ['--reboot', target, '--tag', 'kemari-drill'],
        limits.cib_bytes,
        timeout_ms,
        signal,
      );
      return true;
    } catch (error) {
      this.#checkTime();
      this.#findings.failures.push(
        `failed to fence ${target}: ${messageOf(error)}; run kemari doctor and kemari status`,
      );
      return false;
    }
  }

  async #follow(before: FailureRecords): Promise<void> {
    if (!(await this.#awaitFailover())) return;
    if (this.#ping) await this.#measurePing(this.#ping);
    await this.#awaitRecovery(before);
    // The failure records of a lost guest are evidence.
    if (this.#hasLoss()) return;
    await cleanUp(this.#plan, before);
    // The cleanup makes Pacemaker probe the instances, and status does not see them meanwhile.
    await sleep(limits.tick_ms);
    await this.#awaitRecovery(before);
  }

  /** Queries only the relays, because cluster queries would compete with the failover. */
  async #awaitFailover(): Promise<boolean> {
    try {
      await this.#until(async () => {
        await this.#observe();
        const lines = this.#plan.vms
          .filter(({ resource }) => this.#observations.get(resource)?.gap_ms === null)
          .map(({ resource, survivor }) => `${resource}: waiting for the guest to continue on ${survivor}`);
        return { lines };
      });
      return !this.#hasLoss();
    } catch (error) {
      if (!(error instanceof AgentError && error.code === 'timeout')) throw error;
      this.#findings.failures.push(`${error.message}; run kemari status`);
      return false;
    }
  }

  async #measurePing(ping: PingProbe): Promise<void> {
    const { resource, vms } = this.#plan;
    this.#findings.ping_gap_ms = (await ping.awaitReply(limits.drill_ping_reply_ms)) ?? null;
    if (this.#findings.ping_gap_ms !== null) return;
    const survivor = vms[0]?.survivor ?? '';
    const failure = `${resource} does not answer ping on ${survivor}: check the bridge and the switch port of ${survivor}`;
    this.#findings.failures.push(failure);
    this.#note([failure]);
  }

  /** At first, status gives the drill's own fault as the reason. Only a recovery that takes long shows the reasons. */
  async #awaitRecovery(before: FailureRecords): Promise<void> {
    const quiet_until_ms = monotonic() + limits.drill_quiet_ms;
    await this.#until(async () => {
      const pending = await this.#pendingRecovery(before);
      return monotonic() < quiet_until_ms ? pending : { lines: pending.lines };
    });
  }

  /** What remains until all VMs are protected and Pacemaker has recovered the killed instance. */
  async #pendingRecovery(before: FailureRecords): Promise<Pending> {
    const { resource, fence, target, vms } = this.#plan;
    await this.#observe();
    const overview = await readOverview(this.#options.env, vms.length === 1 ? resource : undefined);
    const affected = overview.vms.filter((one) => vms.some((vm) => vm.resource === one.resource));
    const nodes = affected.find((vm) => vm.resource === resource)?.protection.nodes;
    const killed = nodes?.find(({ node }) => node === target);
    const isRecovered = killed?.status !== 'lost' && (await controllerState()) === IDLE;
    // A fail count that reaches migration-threshold keeps the instance from starting again.
    if (!fence && isRecovered && killed?.status === 'not running') await cleanUp(this.#plan, before);
    const unprotected = obstacles({ ...overview, vms: affected }, true);
    if (unprotected.length > 0)
      return { lines: unprotected, shown: describeRecovery(affected, this.#observations) };
    const isSettled = isRecovered && [...this.#observations.values()].every(isOver);
    return { lines: isSettled ? [] : [FINISHING] };
  }

  /** Polls until nothing is pending or a guest is lost. @throws at the timeout and after an interrupt */
  async #until(pending: () => Promise<Pending>): Promise<void> {
    for (;;) {
      const { lines, shown = lines } = await pending();
      if (lines.length === 0 || this.#hasLoss()) return;
      // An interrupt also ends the cluster tools, so their results mean nothing.
      this.#options.signal.throwIfAborted();
      this.#note(lines, shown);
      this.#checkTime();
      await sleep(limits.tick_ms);
    }
  }

  #checkTime(): void {
    const { signal, timeout_ms } = this.#options;
    signal.throwIfAborted();
    if (monotonic() - this.#began_ms >= timeout_ms)
      throw new AgentError('timeout', `timed out after ${timeout_ms / 1000} s (${this.#pending.join('; ')})`);
  }

  #hasLoss(): boolean {
    return [...this.#observations.values()].some(({ loss }) => loss !== null);
  }

  async #observe(): Promise<void> {
    const survivors = new Set(this.#plan.vms.map(({ survivor }) => survivor));
    await Promise.all([...survivors].map((node) => this.#ask(node, { command: 'report' })));
  }

  #relayOn(node: string): RelayClient {
    const { local_node, rsh } = this.#options;
    const relay = this.#relays.get(node) ?? new RelayClient(node, node === local_node ? undefined : rsh);
    this.#relays.set(node, relay);
    return relay;
  }

  async #ask(node: string, request: RelayRequest): Promise<void> {
    const { ok } = await this.#relayOn(node).request(request);
    for (const [resource, seen] of Object.entries(ok)) this.#observations.set(resource, seen);
  }

  #note(lines: readonly string[], shown = lines): void {
    const elapsed_s = Math.floor((monotonic() - this.#began_ms) / 1000);
    for (const line of shown.filter((one) => !this.#shown.includes(one)))
      show(`[${elapsed_s} s] ${printable(line)}\n`);
    this.#shown = shown;
    this.#pending = lines;
  }

  #adviceAfter(error: unknown): string {
    const { resource, fence, target } = this.#plan;
    const cause = this.#options.signal.aborted ? 'interrupted' : messageOf(error);
    const steps = fence
      ? `start the cluster on ${target} if it is down, then run: kemari status --wait`
      : `run: kemari status ${resource} --wait; pcs resource cleanup ${resource} node=${target}`;
    return `${cause}. Pacemaker continues the recovery; ${steps}`;
  }
}
