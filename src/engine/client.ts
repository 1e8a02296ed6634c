import { setTimeout as sleep } from 'node:timers/promises';
import * as v from 'valibot';
import { AgentError, quote, type ErrorCode } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { LogLevel } from '../common/log-level.js';
import { LineChannel } from '../common/line-channel.js';
import type { Message } from '../common/message.js';
import {
  configureReply,
  demoteReply,
  emptyReply,
  engineEvent,
  promoteReply,
  replyEnvelope,
  statusReply,
  type DemoteOutcome,
  type EngineCommand,
  nothingChangedCodes,
  type EngineEvent,
  type EngineStatus,
  type EpochLimits,
  type JournalSettings,
  type LinkChange,
  type TuningChange,
} from './messages.js';

/** Maps engine error codes to agent error codes. The default is `refused`. */
const AGENT_CODES = new Map<string, ErrorCode>([
  ['bad-request', 'protocol'],
  // Temporary: the lock of a failed host expires, and unreachable storage may return.
  ['disk-unavailable', 'unavailable'],
]);

/** An error reply from the engine. Its code shows whether the engine's state may have changed. */
export class EngineRefusal extends AgentError {
  readonly engine_code: string;

  constructor(engineCode: string, message: string) {
    super(AGENT_CODES.get(engineCode) ?? 'refused', message);
    this.engine_code = engineCode;
  }

  get nothing_changed(): boolean {
    return nothingChangedCodes.some((code) => code === this.engine_code);
  }
}

function check<Output>(schema: v.GenericSchema<unknown, Output>, reply: Message): Output {
  const outer = v.safeParse(replyEnvelope, reply);
  if (!outer.success) throw new AgentError('protocol', `invalid reply from the engine: ${issue(outer)}`);
  if ('error' in outer.output) throw new EngineRefusal(outer.output.error.code, outer.output.error.message);
  const inner = v.safeParse(schema, outer.output.ok);
  if (!inner.success) throw new AgentError('protocol', `invalid reply from the engine: ${issue(inner)}`);
  return inner.output;
}

function issue(result: { issues: readonly v.BaseIssue<unknown>[] | undefined }): string {
  const first = result.issues?.[0];
  return first ? `${quote(v.getDotPath(first) ?? 'message')}: ${quote(first.message)}` : 'unknown';
}

/** One connection to an engine's control socket. */
export class EngineClient {
  readonly #channel: LineChannel;

  private constructor(channel: LineChannel) {
    this.#channel = channel;
  }

  /** @throws AgentError not-running, timeout */
  static async open(socket: string): Promise<EngineClient> {
    return new EngineClient(await LineChannel.open(socket, 'the engine', limits.status_ms));
  }

  /** Subscribes to events. An invalid event closes the connection. */
  async subscribe(onEvent: (event: EngineEvent) => void, onClose: (why: AgentError) => void): Promise<void> {
    this.#channel.onClose = onClose;
    this.#channel.onEvent = (message) => {
      const event = v.safeParse(engineEvent, message);
      if (event.success) {
        onEvent(event.output);
      } else {
        this.#channel.close();
        onClose(new AgentError('protocol', `invalid event from the engine: ${issue(event)}`));
      }
    };
    await this.#ask({ command: 'subscribe' }, emptyReply, limits.status_ms);
  }

  /** After a stall of the whole engine, the control thread may answer before the data thread has run again. */
  async status(): Promise<EngineStatus> {
    const ask = async () => (await this.#ask({ command: 'status' }, statusReply, limits.status_ms)).status;
    const status = await ask();
    if (status.data_thread_idle_ms <= limits.data_thread_stuck_ms) return status;
    await sleep(limits.data_thread_wake_ms);
    return await ask();
  }

  /**
   * Durably stores the replica's pending disk writes. This must precede a new generation.
   * @param connections see {@link promote}
   * @param journal receives the writes for the shared disks, because the old primary is not fenced
   */
  async takeOverDisks(
    generation: number,
    timeoutMs: number,
    connections?: number,
    journal?: JournalSettings,
  ): Promise<void> {
    const known = { ...(connections !== undefined && { connections }), ...(journal && { journal }) };
    await this.#ask({ command: 'take-over-disks', generation, ...known }, emptyReply, timeoutMs);
  }

  /** Describes an image lock that would fail a cold boot. */
  async findLockedDisk(): Promise<string | undefined> {
    try {
      await this.#ask({ command: 'check-disk-locks' }, emptyReply, limits.engine_command_ms);
      return undefined;
    } catch (error) {
      if (!(error instanceof EngineRefusal)) throw error;
      return error.engine_code === 'disk-unavailable' ? error.message : undefined;
    }
  }

  /** Raises the size limit of the failover journal in use. */
  async setJournalLimit(limit_bytes: number): Promise<void> {
    await this.#ask({ command: 'set-journal-limit', limit_bytes }, emptyReply, limits.engine_command_ms);
  }

  /** Starts the merge of the failover journal. An engine without a guest refuses until the merge has ended. */
  async mergeJournal(path: string): Promise<void> {
    await this.#ask({ command: 'merge-journal', path }, emptyReply, limits.engine_command_ms);
  }

  /** @param connections the connection count at the time of the decision; the engine refuses if it has changed */
  async promote(
    mode: 'cold' | 'hot',
    generation: number,
    timeoutMs: number,
    connections?: number,
  ): Promise<void> {
    const known = connections === undefined ? {} : { connections };
    await this.#ask({ command: 'promote', mode, generation, ...known }, promoteReply, timeoutMs);
  }

  /** @param swapGeneration for a role reversal, the generation that the new primary starts */
  async demote(
    timeoutMs: number,
    swapGeneration?: number,
    replicaWaitMs = timeoutMs,
  ): Promise<DemoteOutcome> {
    const swap = swapGeneration === undefined ? {} : { swap_generation: swapGeneration };
    const command = { command: 'demote', timeout_ms: Math.floor(replicaWaitMs), ...swap } as const;
    // The engine enforces the timeout itself. The longer timeout here covers a hung engine.
    return (await this.#ask(command, demoteReply, timeoutMs + limits.action_margin_ms / 2)).demoted;
  }

  /** @param connections the connection count that the fencing confirmation covers; undefined after an outdate notice */
  async enterSolo(generation: number, connections: number | undefined): Promise<void> {
    const proof = connections === undefined ? {} : { connections };
    await this.#ask({ command: 'enter-solo', generation, ...proof }, emptyReply, limits.engine_command_ms);
  }

  /** Allows a replica of this generation. Call it once state.json no longer permits booting without the peer. */
  async admitReplica(generation: number): Promise<void> {
    await this.#ask({ command: 'admit-replica', generation }, emptyReply, limits.engine_command_ms);
  }

  /** Permanently discards a replica up to this generation. @throws EngineRefusal peer-is-primary: it is in use */
  async outdate(through: number): Promise<void> {
    await this.#ask({ command: 'outdate', through }, emptyReply, limits.engine_command_ms);
  }

  /** Refuses every later connection from a primary whose generation is outside this range. */
  async acceptGenerations(first: number, last: number): Promise<void> {
    await this.#ask({ command: 'accept-generations', first, last }, emptyReply, limits.engine_command_ms);
  }

  /** Changes the replication settings until the engine exits. */
  async configure(tuning: TuningChange): Promise<void> {
    await this.#ask({ command: 'configure', tuning }, configureReply, limits.engine_command_ms);
  }

  async setLimits(values: EpochLimits): Promise<void> {
    await this.#ask({ command: 'set-limits', limits: values }, emptyReply, limits.engine_command_ms);
  }

  /** The established link stays in use until the new settings work. @throws EngineRefusal the engine cannot listen */
  async setLink(link: LinkChange): Promise<void> {
    await this.#ask({ command: 'set-link', link }, emptyReply, limits.engine_command_ms);
  }

  /** Presses the ACPI power button. Does not wait for the shutdown. */
  async pressPowerButton(): Promise<void> {
    await this.#ask({ command: 'press-power-button' }, emptyReply, limits.engine_command_ms);
  }

  /** Requests a shutdown through the guest agent. The engine falls back to the power button. */
  async agentShutdown(): Promise<void> {
    await this.#ask({ command: 'agent-shutdown' }, emptyReply, limits.engine_command_ms);
  }

  /** Requests a shutdown, after which the engine resets the guest. */
  async rebootGuest(agent: boolean): Promise<void> {
    await this.#ask({ command: 'reboot-guest', agent }, emptyReply, limits.engine_command_ms);
  }

  /** Makes the switches learn this node's port for the guest. */
  async announce(): Promise<void> {
    await this.#ask({ command: 'announce' }, emptyReply, limits.engine_command_ms);
  }

  /** Closes the link to a slow secondary, which gets a replica again only when it has recovered. */
  async avoidPeer(): Promise<void> {
    await this.#ask({ command: 'avoid-peer' }, emptyReply, limits.engine_command_ms);
  }

  /** Ends every effect of `avoidPeer`. */
  async acceptPeers(): Promise<void> {
    await this.#ask({ command: 'accept-peers' }, emptyReply, limits.engine_command_ms);
  }

  /** Starts a new pass of the scrub. A rate of 0 means no limit. */
  async scrub(bytes_per_s: number): Promise<void> {
    await this.#ask({ command: 'scrub', bytes_per_s }, emptyReply, limits.engine_command_ms);
  }

  async resetGuest(): Promise<void> {
    await this.#ask({ command: 'reset-guest' }, emptyReply, limits.engine_command_ms);
  }

  /** Returns when both nodes have the new size. */
  async resizeDisk(name: string, bytes: number): Promise<void> {
    await this.#ask({ command: 'resize-disk', name, bytes }, emptyReply, limits.drive_change_ms);
  }

  /** Returns when both nodes have the new medium. @param path null ejects the medium */
  async changeMedium(name: string, path: string | null, force: boolean): Promise<void> {
    await this.#ask({ command: 'change-medium', name, path, force }, emptyReply, limits.drive_change_ms);
  }

  /** Empties a CD-ROM drive of an unprotected guest until its next cold boot. */
  async withdrawMedium(name: string): Promise<void> {
    await this.#ask({ command: 'withdraw-medium', name }, emptyReply, limits.drive_change_ms);
  }

  /** Forces the guest off and invalidates its replica. The state changes to `ended` asynchronously. */
  async endGuest(): Promise<void> {
    await this.#ask({ command: 'end-guest' }, emptyReply, limits.engine_command_ms);
  }

  /** Checks QEMU's run state. @throws EngineRefusal guest-broken */
  async checkGuest(timeoutMs: number): Promise<void> {
    await this.#ask({ command: 'check-guest' }, emptyReply, timeoutMs);
  }

  /** Sets the engine's log level. */
  async logLevel(level: LogLevel): Promise<void> {
    await this.#ask({ command: 'log-level', level }, emptyReply, limits.engine_command_ms);
  }

  /** Resets the quantiles in the status. */
  async restartStatistics(): Promise<void> {
    await this.#ask({ command: 'restart-statistics' }, emptyReply, limits.engine_command_ms);
  }

  async stop(): Promise<void> {
    await this.#ask({ command: 'stop' }, emptyReply, limits.engine_stop_ms);
  }

  close(): void {
    this.#channel.close();
  }

  async #ask<Output>(
    command: EngineCommand,
    schema: v.GenericSchema<unknown, Output>,
    timeoutMs: number,
  ): Promise<Output> {
    return check(schema, await this.#channel.request(command, timeoutMs));
  }
}

/** Runs `use` on a separate connection, so that a slow command does not block others. */
export async function withEngine<Result>(
  socket: string,
  use: (engine: EngineClient) => Promise<Result>,
): Promise<Result> {
  const engine = await EngineClient.open(socket);
  try {
    return await use(engine);
  } finally {
    engine.close();
  }
}
