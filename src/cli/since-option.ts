// The option `--since`. Pure.
import { AgentError, quote } from '../common/error.js';

const HOUR_MS = 3_600_000;
const UNITS: readonly (readonly [name: RegExp, unit_ms: number])[] = [
  [/^(s|secs?|seconds?)$/, 1000],
  [/^(m|mins?|minutes?)$/, 60_000],
  [/^(h|hours?)$/, HOUR_MS],
  [/^(d|days?)$/, 24 * HOUR_MS],
  [/^(w|weeks?)$/, 168 * HOUR_MS],
];
const DURATION = /^-?(\d{1,9}(?:\.\d+)?) *([a-z]+)(?: +ago)?$/;
const MOMENT = /^(\d{4}-\d\d-\d\d)(?:[t ]+(\d\d:\d\d(?::\d\d(?:\.\d+)?)?))? *(z|utc|[+-]\d\d:?\d\d)?$/;

/**
 * Reads a duration before now, `today`, `yesterday`, or an ISO 8601 time. A time without a zone is local, as in journalctl.
 * @returns Unix milliseconds
 * @throws AgentError unknown-command
 */
export function parseSince(given: string, now_ms: number): number {
  const since_ms = read(given.trim().toLowerCase(), now_ms);
  if (!Number.isNaN(since_ms)) return since_ms;
  throw new AgentError(
    'unknown-command',
    `invalid --since "${quote(given)}": give a duration such as 12h or 7d, or a time such as 2027-01-31 or "2027-01-31 18:00"`,
  );
}

function read(text: string, now_ms: number): number {
  if (text === 'today') return new Date(now_ms).setHours(0, 0, 0, 0);
  if (text === 'yesterday') return new Date(now_ms).setHours(-24, 0, 0, 0);
  const [, amount, unit = ''] = DURATION.exec(text) ?? [];
  if (amount !== undefined)
    return now_ms - Number(amount) * (UNITS.find(([name]) => name.test(unit))?.[1] ?? NaN);
  const [, day = '', time = '00:00', zone = ''] = MOMENT.exec(text) ?? [];
  // Date.parse would take February 30 for a day in March.
  if (new Date(`${day}T00:00Z`).getUTCDate() !== Number(day.slice(-2))) return NaN;
  return Date.parse(`${day}T${time}${zone.replace(/^(z|utc)$/, 'Z')}`);
}
