import { setTimeout as sleep } from 'node:timers/promises';
import { messageOf, systemCodeOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { ToolUsageError } from '../../pacemaker/tools.js';

export interface AttributeWriter {
  read(max_age_ms: number): Promise<string | undefined>;
  /** Null deletes the attribute. */
  write(value: string | null): Promise<void>;
}

/**
 * Keeps one node attribute at its desired value. Writes happen only on change, one at a time, and are retried until
 * they succeed. They run in the background, because a hung cluster daemon must not fail the guest.
 */
export class AttributeReconciler {
  readonly #writer: AttributeWriter;
  readonly #onError: (message: string) => void;
  /** Undefined until the first `want`. The existing value is left alone until then. */
  #wanted: string | null | undefined;
  /** Undefined if unknown, for example at startup, when an earlier supervisor may have left a value. */
  #written: string | null | undefined;
  #work: Promise<void> | undefined;
  #rejection: string | undefined;

  constructor(writer: AttributeWriter, onError: (message: string) => void) {
    this.#writer = writer;
    this.#onError = onError;
  }

  get wanted(): string | null {
    return this.#wanted ?? null;
  }

  /** Why the last write failed, if a retry will fail in the same way. */
  get rejection(): string | undefined {
    return this.#rejection;
  }

  /** No write is pending. */
  get isSettled(): boolean {
    return this.#work === undefined;
  }

  want(value: string | null): void {
    this.#wanted = value;
    if (this.#written !== value) this.#work ??= this.#reconcile();
  }

  /**
   * Reads the attribute and rewrites it if it differs. attrd drops the attributes of a node that leaves the cluster,
   * even if the resource keeps running (maintenance mode, Pacemaker restart).
   * @returns false if the attribute had to be rewritten
   */
  async verify(max_age_ms = 0): Promise<boolean> {
    if (this.#work || this.#wanted === undefined) return true;
    const found = (await this.#writer.read(max_age_ms)) ?? null;
    if (found === this.#wanted) return true;
    this.#written = undefined;
    this.want(this.#wanted);
    return false;
  }

  /** Waits up to `timeoutMs` for pending writes. */
  async settle(timeoutMs: number): Promise<void> {
    const timer = new AbortController();
    await Promise.race([
      this.#work,
      sleep(timeoutMs, undefined, { signal: timer.signal }).catch(() => undefined),
    ]);
    timer.abort();
  }

  async #reconcile(): Promise<void> {
    while (this.#written !== this.#wanted) {
      const value = this.wanted;
      try {
        await this.#writer.write(value);
        [this.#written, this.#rejection] = [value, undefined];
      } catch (error) {
        // The write may have taken effect despite the error.
        this.#written = undefined;
        this.#rejection = isPermanent(error) ? messageOf(error) : undefined;
        this.#onError(messageOf(error));
        await sleep(limits.tick_ms);
      }
    }
    this.#work = undefined;
  }
}

/** The tool rejects the value, or the value exceeds the kernel's limit for an argument. */
function isPermanent(error: unknown): boolean {
  return error instanceof ToolUsageError || (error instanceof Error && systemCodeOf(error.cause) === 'E2BIG');
}
