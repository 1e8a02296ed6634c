// Formats the outcomes of the loads on large guests.
import Table from 'cli-table3';
import { PLAIN_STYLE, spread } from '../report/table.js';
import { formatNumber } from '../statistics.js';
import type { Collection } from './collections.js';
import type { LargeOutcome } from './outcome.js';

const COLUMNS = [
  ['pause, ms', 'pause_ms'],
  ['× quiet', 'pause_ratio'],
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

export function collectionsTable(collections: readonly Collection[]): string {
  const head = [
    'tracker',
    'GiB',
    'pages/s',
    'achieved',
    'CPU time, µs',
    'hot, MiB',
    'scanned, KiB',
    'waiting faults',
    'protect calls',
  ];
  const table = new Table({ head, style: PLAIN_STYLE });
  for (const { tracker, gib, rate, ...found } of collections) {
    const counts = [found.hot_mib, found.scanned_bytes / 1024, found.waiting_faults, found.protect_calls];
    table.push([
      tracker,
      gib,
      rate,
      formatNumber(found.pages_per_second),
      spread(found.collect_us),
      ...counts.map(formatNumber),
    ]);
  }
  return table.toString();
}
