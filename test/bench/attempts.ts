// Runs benchmarks and records their failures, so that one failure does not stop the rest.
import type { Narrator } from '../scenarios/demo/narrator.js';
import { Findings } from './report/findings.js';

export class Attempts {
  readonly findings = new Findings();
  /** The failed benchmarks, each with its reason. */
  readonly failures: string[] = [];
  readonly #narrator: Narrator;

  constructor(narrator: Narrator) {
    this.#narrator = narrator;
  }

  async make(
    { name, title }: { readonly name: string; readonly title: string },
    measure: (findings: Findings) => Promise<void>,
  ): Promise<void> {
    try {
      await this.#narrator.wait(title, measure(this.findings));
    } catch (error) {
      const reason = messagesOf(error);
      this.#narrator.say(reason);
      this.failures.push(`${name}: ${reason}`);
      this.findings.missing(name, reason);
    }
  }
}

/** Joins the messages of an error and its causes. */
export function messagesOf(error: unknown): string {
  const messages: string[] = [];
  for (let cause = error; cause instanceof Error; cause = cause.cause) messages.push(cause.message);
  return messages.length > 0 ? messages.join(': ') : String(error);
}
