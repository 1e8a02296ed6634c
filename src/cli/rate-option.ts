import { AgentError, quote } from '../common/error.js';

/**
 * Parses `--rate`, in MiB/s. The last value wins.
 * @returns bytes per second, or 0 for no limit
 */
export function parseRate(values: readonly string[]): number {
  const text = values.at(-1) ?? '0';
  if (/^\d{1,6}$/.test(text)) return Number(text) * 2 ** 20;
  const message = `invalid --rate "${quote(text)}": give MiB/s as a whole number up to 999999, or 0 for no limit`;
  throw new AgentError('refused', message);
}
