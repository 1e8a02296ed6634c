// Runs benchmarks and records their failures, so that one failure does not stop the rest.
import type { Reporter } from '../demo/reporter.js';
import { Results } from './report/results.js';

export class BenchmarkRunner {
  readonly results = new Results();
  /** The failed benchmarks, each with its reason. */
  readonly failures: string[] = [];
  readonly #reporter: Reporter;

  constructor(reporter: Reporter) {
    this.#reporter = reporter;
  }

  async make(
    { name, title }: { readonly name: string; readonly title: string },
    measure: (results: Results, progress: (text: string) => void) => Promise<void>,
  ): Promise<void> {
    let detail = '';
    try {
      const work = measure(this.results, (text) => (detail = text));
      await this.#reporter.wait(title, work, () => detail);
    } catch (error) {
      this.#fail([{ name }], error);
    }
  }

  /** Creates what several benchmarks share. If that fails, records them all as failed and returns undefined. */
  async setUp<T>(
    title: string,
    benchmarks: readonly { readonly name: string }[],
    create: () => Promise<T>,
  ): Promise<T | undefined> {
    try {
      return await this.#reporter.wait(title, create());
    } catch (error) {
      this.#fail(benchmarks, error);
      return undefined;
    }
  }

  #fail(benchmarks: readonly { readonly name: string }[], error: unknown): void {
    const reason = messagesOf(error);
    this.#reporter.say(reason);
    for (const { name } of benchmarks) {
      this.failures.push(`${name}: ${reason}`);
      this.results.missing(name, reason);
    }
  }
}

/** Joins the messages of an error and its causes. */
export function messagesOf(error: unknown): string {
  const messages: string[] = [];
  for (let cause = error; cause instanceof Error; cause = cause.cause) messages.push(cause.message);
  return messages.length > 0 ? messages.join(': ') : String(error);
}
