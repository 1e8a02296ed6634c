import type { Logger } from 'pino';
import { monotonic } from '../../common/clock.js';
import { AgentError, messageOf } from '../../common/error.js';
import { SerialQueue } from '../../common/serial-queue.js';
import type { EngineStatus } from '../../engine/messages.js';
import { GuestAgent } from './guest-agent.js';
import type { ThawReminder } from './thaw-reminder.js';

export interface FreezeTimes {
  /** For a command that does no I/O. */
  readonly reply_ms: number;
  /** For a freeze or a thaw. A freeze first writes the guest's dirty pages. */
  readonly command_ms: number;
  /** The longest time that the file systems stay frozen. */
  readonly lease_ms: number;
  readonly retry_ms: number;
}

export const FREEZE_TIMES: FreezeTimes = {
  reply_ms: 5000,
  command_ms: 60_000,
  lease_ms: 10_000,
  retry_ms: 5000,
};

/**
 * Linux cannot suspend a process that waits for a frozen file system. The engine would then take no checkpoint, and would
 * hold the replies of the guest agent, so that no thaw could follow.
 * @throws AgentError refused
 */
export function requireFreezable(engine: Pick<EngineStatus, 'suspend'> | null | undefined): void {
  if ((engine?.suspend ?? 'transparent') === 'transparent') return;
  throw new AgentError(
    'refused',
    "a guest with Xen's PV drivers cannot be checkpointed while its file systems are frozen: boot Linux with nopv",
  );
}

export interface FreezeParts {
  /** The guest agent socket, or undefined if the domain has no channel. */
  readonly socket: () => Promise<string | undefined>;
  readonly reminder: ThawReminder;
  readonly log: Pick<Logger, 'info' | 'warn'>;
}

/**
 * Freezes the guest's file systems for a backup, and thaws them whatever happens to the backup command or to this node.
 * A lease covers a dead command. The reminder covers a failover, a switchover and a supervisor restart.
 */
export class FileSystemFreeze {
  readonly #parts: FreezeParts;
  readonly #times: FreezeTimes;
  readonly #queue = new SerialQueue();
  /** Keeps the connection, because the socket serves one client at a time. */
  #lease: { readonly agent: GuestAgent; readonly timer: NodeJS.Timeout } | undefined;
  /** Whether a thaw is due. Undefined until the reminder has been read since the guest arrived. */
  #mustThaw: boolean | undefined;
  #retryAt = 0;

  constructor(parts: FreezeParts, times: FreezeTimes = FREEZE_TIMES) {
    this.#parts = parts;
    this.#times = times;
  }

  /**
   * @returns the number of frozen file systems
   * @throws AgentError if they cannot be frozen
   */
  freeze(): Promise<number> {
    return this.#queue.run(async () => {
      if (this.#lease) throw new AgentError('refused', 'the file systems are frozen for another backup');
      const { reply_ms, command_ms, lease_ms } = this.#times;
      const agent = await this.#connect();
      try {
        if ((await agent.execute('guest-fsfreeze-status', reply_ms)) !== 'thawed')
          throw new AgentError('refused', 'another program has frozen the file systems');
        await this.#parts.reminder.set();
        [this.#mustThaw, this.#retryAt] = [true, 0];
        const count = Number(await agent.execute('guest-fsfreeze-freeze', command_ms));
        this.#lease = { agent, timer: setTimeout(() => void this.thaw(), lease_ms) };
        this.#parts.log.info({ count }, "froze the guest's file systems");
        return Number.isSafeInteger(count) ? count : 0;
      } catch (error) {
        agent.close();
        throw error;
      }
    });
  }

  /**
   * Never throws. {@link tick} retries a failed thaw.
   * @returns whether the file systems were still frozen, that is, whether the lease had not expired
   */
  thaw(): Promise<boolean> {
    return this.#queue.run(async () => {
      const lease = this.#lease;
      if (!lease) return false;
      this.#lease = undefined;
      clearTimeout(lease.timer);
      await this.#thawThrough(Promise.resolve(lease.agent));
      return true;
    });
  }

  /** Thaws a guest that was left frozen. Call this about once a second. */
  tick(runsGuest: boolean): void {
    if (!runsGuest) [this.#mustThaw, this.#retryAt] = [undefined, 0];
    if (!runsGuest || this.#mustThaw === false || this.#lease) return;
    if (!this.#queue.idle || monotonic() < this.#retryAt) return;
    void this.#queue.run(async () => {
      this.#retryAt = monotonic() + this.#times.retry_ms;
      const { socket, reminder } = this.#parts;
      this.#mustThaw ??= (await socket().catch(() => undefined)) !== undefined && (await reminder.isSet());
      if (this.#mustThaw === true) await this.#thawThrough(this.#connect());
    });
  }

  async #connect(): Promise<GuestAgent> {
    const path = await this.#parts.socket();
    if (path === undefined) throw new AgentError('refused', 'the domain has no guest agent channel');
    return await GuestAgent.open(path, this.#times.reply_ms);
  }

  async #thawThrough(connecting: Promise<GuestAgent>): Promise<void> {
    const { reminder, log } = this.#parts;
    try {
      const agent = await connecting;
      await agent.execute('guest-fsfreeze-thaw', this.#times.command_ms).finally(() => {
        agent.close();
      });
      log.info("thawed the guest's file systems");
      // The reply obeys output commit, so no failover can undo the thaw.
      await reminder.clear();
      this.#mustThaw = false;
    } catch (error) {
      this.#retryAt = monotonic() + this.#times.retry_ms;
      log.warn(`failed to complete the thaw of the guest's file systems; retrying: ${messageOf(error)}`);
    }
  }
}
