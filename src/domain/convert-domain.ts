import type { Finding } from './finding.js';
import { inspectDomain, parseDomain, type Allowed } from './read-domain.js';

export interface Conversion {
  readonly text: string;
  readonly changes: readonly Finding[];
  readonly left: readonly Finding[];
}

/** @throws AgentError bad-config: the text is not well-formed XML. */
export function convertDomain(text: string, file: string, allowed: Allowed = {}): Conversion {
  const { notices, refusals } = inspectDomain(parseDomain(text, file).root, allowed);
  return { text, changes: notices, left: refusals };
}
