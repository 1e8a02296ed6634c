import { AgentError, quote } from '../common/error.js';

/** Converts the value of --timeout to milliseconds. @throws AgentError refused */
export function parseTimeout(seconds: string | undefined): number | undefined {
  if (seconds === undefined) return undefined;
  if (/^[1-9]\d{0,5}s?$/.test(seconds)) return Number.parseInt(seconds, 10) * 1000;
  throw new AgentError('refused', `invalid --timeout "${quote(seconds)}": give seconds from 1 to 999999`);
}
