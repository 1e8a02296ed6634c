import { AgentError } from '../common/error.js';
import { printable } from '../common/printable.js';
import type { Element } from '../common/xml.js';
import type { Finding } from '../domain/finding.js';
import type { HostProbes } from '../host/probes.js';

/** Replaces one kind of host-dependent setting in a <domain> with explicit values. */
export type Resolver = (domain: Element, result: Resolution, host: HostProbes) => Promise<void> | void;

/** Collects what the resolvers did. All lines refer to the original text. */
export class Resolution {
  readonly changes: Finding[] = [];
  /** Consequences of an option or a setting that the user may not have intended. */
  readonly warnings: Finding[] = [];
  readonly notices: Finding[] = [];
  readonly failures: Finding[] = [];

  /** Records an edit. The text is in the past tense. */
  changed({ line }: Element, text: string): void {
    this.changes.push({ line, text: printable(text) });
  }

  warn({ line }: Element, text: string): void {
    this.warnings.push({ line, text: printable(text) });
  }

  notice({ line }: Element, text: string): void {
    this.notices.push({ line, text: printable(text) });
  }

  /** Records why a setting is unresolved. This replaces the reader's general refusal of the same feature. */
  failed({ line }: Element, feature: string, text: string): void {
    this.failures.push({ line, text: printable(text), feature });
  }
}

/** Returns the failure of a probe as a value, so that the run can continue and report every problem. */
export async function attempt<T>(probe: Promise<T>): Promise<T | AgentError> {
  try {
    return await probe;
  } catch (error) {
    if (error instanceof AgentError) return error;
    throw error;
  }
}
