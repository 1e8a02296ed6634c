// The signals that reach a confirmed adoption or release. The guest may be off at any moment of it.
import { AgentError } from '../../common/error.js';

export class Signals {
  readonly #controller = new AbortController();
  #hangups = 0;

  /** From now on, SIGHUP does not end the process. The first SIGINT or SIGTERM ends the work, and the second the process. */
  listen(): void {
    process.on('SIGHUP', () => (this.#hangups += 1));
    const interrupt = (name: NodeJS.Signals) => {
      this.#controller.abort(new AgentError('refused', `interrupted by ${name}`));
      // While a child runs, execa ends this process unless it finds another listener for the signal.
      setImmediate(() => process.off(name, interrupt));
    };
    for (const name of ['SIGINT', 'SIGTERM'] as const) process.on(name, interrupt);
  }

  get interruption(): AbortSignal {
    return this.#controller.signal;
  }

  get hasHungUp(): boolean {
    return this.#hangups > 0;
  }

  /**
   * Runs a query. A hangup also kills its child processes, so the query is repeated then, whatever its result.
   * @throws AgentError refused as soon as the operator interrupts the command
   */
  async query<T>(work: () => Promise<T>): Promise<T> {
    for (;;) {
      const before = this.#hangups;
      const result = this.#untilInterrupted(work);
      await Promise.allSettled([result]);
      this.interruption.throwIfAborted();
      if (this.#hangups === before) return result;
    }
  }

  /** Like {@link query}, for work that changes something. It is repeated only if it has failed. */
  async change(work: () => Promise<void>): Promise<void> {
    let isDone = false;
    await this.query(async () => {
      if (!isDone) await work();
      isDone = true;
    });
  }

  #untilInterrupted<T>(work: () => Promise<T>): Promise<T> {
    const signal = this.interruption;
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      signal.addEventListener('abort', reject);
      work()
        .then(resolve, reject)
        .finally(() => {
          signal.removeEventListener('abort', reject);
        });
    });
  }
}
