// Formats the outcomes of the loads on large guests.
import Table from 'cli-table3';
import { PLAIN_STYLE, spread } from '../report/table.js';
import type { LargeOutcome } from './outcome.js';

const COLUMNS = [
  ['pause, ms', 'pause_ms'],
  ['scan, ms', 'scan_ms'],
  ['reply, ms', 'reply_ms'],
  ['operations/s', 'per_second'],
  ['× unprotected', 'work_ratio'],
  ['pause afterwards, ms', 'cooled_pause_ms'],
] as const;

export function largeTable(outcomes: readonly LargeOutcome[]): string {
  const table = new Table({ head: ['load', ...COLUMNS.map(([title]) => title)], style: PLAIN_STYLE });
  for (const outcome of outcomes) {
    const cells = COLUMNS.map(([, key]) => outcome[key]).map((summary) => (summary ? spread(summary) : ''));
    table.push([`${outcome.load}, ${outcome.column}`, ...cells]);
  }
  return table.toString();
}
