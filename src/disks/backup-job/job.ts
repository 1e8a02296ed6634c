// The job that every node runs at the same time to back up all VMs.
//
// A guest can arrive on this node at any moment, and its move cancels a backup on the other node. The job therefore stays
// until some node has finished each VM, and backs up each unfinished VM whose guest it finds here.
import { randomUUID } from 'node:crypto';
import { monotonic, wallClock } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { IDLE_TIMEOUT_MS, JobWatch, type JobReport } from './job-report.js';

const HEARTBEAT_MS = 30_000;
/** Ends the wait for a hung job before the next night's job starts. */
export const WAIT_MAX_MS = 20 * 3_600_000;
const POLL_MIN_MS = 250;
const POLL_MAX_MS = 5000;
export const ATTEMPTS_MAX = 5;
/** Lets a move end before the job looks for the guest again. */
const RETRY_DELAY_MS = 2000;

/** The errors with which the engine ends a backup when its role changes. The node's state may show that only later. */
const ROLE_CHANGE =
  /lost the connection to the engine|no longer runs on this node|chang(?:ed|ing) its role|engine did not answer/;

export interface JobHost<Result> {
  readonly node: string;
  readonly signal: AbortSignal;
  runsHere(resource: string): Promise<boolean>;
  /**
   * Calls `onStart` once it has the lock of the VM's directory.
   * @returns undefined if another job has that lock
   */
  backUp(resource: string, onStart: () => void): Promise<Result | undefined>;
  /** By node. */
  readReports(): Promise<ReadonlyMap<string, JobReport>>;
  /** Never throws, and keeps the order of the calls. */
  publish(report: JobReport): Promise<void>;
  /** Also returns when `signal` is aborted. */
  wait(duration_ms: number, resources: readonly string[]): Promise<void>;
}

export type Outcome<Result> =
  | { readonly kind: 'done'; readonly result: Result }
  | { readonly kind: 'failed'; readonly error: string }
  /** The job on that node reports the result. */
  | { readonly kind: 'elsewhere'; readonly node: string }
  /** The wait has ended. `locked`: another job has the VM's directory. `busy`: another job still works. */
  | { readonly kind: 'unfinished'; readonly reason: 'locked' | 'busy' | 'idle' };

/** Returns the outcome of each VM. */
export function runJob<Result>(
  resources: readonly string[],
  host: JobHost<Result>,
): Promise<ReadonlyMap<string, Outcome<Result>>> {
  return new Job(host).run(resources);
}

class Job<Result> {
  readonly #host: JobHost<Result>;
  readonly #watch: JobWatch;
  readonly #run = randomUUID();
  readonly #outcomes = new Map<string, Outcome<Result>>();
  readonly #attempts = new Map<string, number>();
  readonly #locked = new Set<string>();
  #heartbeat = 0;
  /** When any node last worked on a backup. */
  #worked_ms = monotonic();

  constructor(host: JobHost<Result>) {
    this.#host = host;
    this.#watch = new JobWatch(host.node);
  }

  async run(resources: readonly string[]): Promise<ReadonlyMap<string, Outcome<Result>>> {
    const began_ms = monotonic();
    const pending = (): string[] => resources.filter((resource) => !this.#outcomes.has(resource));
    const isCancelled = (): boolean => this.#host.signal.aborted;
    let isIdle = false;
    while (!isCancelled()) {
      const heartbeat = this.#heartbeat;
      if (this.#watch.update(await this.#host.readReports(), wallClock())) this.#worked_ms = monotonic();
      for (const resource of pending()) if (!isCancelled()) await this.#visit(resource);
      if (pending().length === 0) break;
      // The reports are out of date after a backup.
      if (this.#heartbeat !== heartbeat) continue;
      const elapsed_ms = monotonic() - began_ms;
      isIdle = monotonic() - this.#worked_ms > IDLE_TIMEOUT_MS;
      if (isIdle || elapsed_ms > WAIT_MAX_MS) break;
      await this.#host.wait(Math.min(POLL_MIN_MS + elapsed_ms / 10, POLL_MAX_MS), pending());
    }
    // This report does not name the remaining VMs, so another node can still back them up.
    await this.#publish();
    for (const resource of pending()) {
      const reason = this.#locked.has(resource) ? 'locked' : isIdle ? 'idle' : 'busy';
      this.#outcomes.set(
        resource,
        isCancelled() ? { kind: 'failed', error: 'cancelled' } : { kind: 'unfinished', reason },
      );
    }
    return this.#outcomes;
  }

  async #visit(resource: string): Promise<void> {
    this.#locked.delete(resource);
    if (await this.#host.runsHere(resource)) {
      await this.#attempt(resource);
      return;
    }
    const node = this.#watch.finished.get(resource);
    if (node !== undefined) this.#outcomes.set(resource, { kind: 'elsewhere', node });
  }

  async #attempt(resource: string): Promise<void> {
    let timer: NodeJS.Timeout | undefined;
    const onStart = (): void => {
      timer = setInterval(() => void this.#beat(), HEARTBEAT_MS);
      void this.#beat();
    };
    try {
      const result = await this.#host.backUp(resource, onStart);
      if (result === undefined) {
        this.#locked.add(resource);
        return;
      }
      this.#outcomes.set(resource, { kind: 'done', result });
    } catch (error) {
      if (await this.#isFinalFailure(resource, messageOf(error)))
        this.#outcomes.set(resource, { kind: 'failed', error: messageOf(error) });
    } finally {
      clearInterval(timer);
    }
    await this.#beat();
  }

  async #isFinalFailure(resource: string, error: string): Promise<boolean> {
    const attempts = (this.#attempts.get(resource) ?? 0) + 1;
    this.#attempts.set(resource, attempts);
    await this.#host.wait(RETRY_DELAY_MS, [resource]);
    if (this.#host.signal.aborted) return false;
    if (attempts === ATTEMPTS_MAX) return true;
    return !ROLE_CHANGE.test(error) && (await this.#host.runsHere(resource));
  }

  #beat(): Promise<void> {
    this.#heartbeat += 1;
    this.#worked_ms = monotonic();
    return this.#publish();
  }

  #publish(): Promise<void> {
    const finished = [...this.#outcomes].filter(([, { kind }]) => kind !== 'elsewhere');
    return this.#host.publish({
      run: this.#run,
      heartbeat: this.#heartbeat,
      time_ms: wallClock(),
      partners: [...this.#watch.partners],
      finished: finished.map(([resource]) => resource),
    });
  }
}
