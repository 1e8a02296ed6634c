// Runs benchmarks and records their failures, so that one failure does not stop the rest.
import type { Reporter } from '../scenarios/demo/reporter.js';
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
    measure: (results: Results) => Promise<void>,
  ): Promise<void> {
    try {
      await this.#reporter.wait(title, measure(this.results));
    } catch (error) {
      const reason = messagesOf(error);
      this.#reporter.say(reason);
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
