// Formats the comparisons as a Markdown table, for the terminal and for the manual.
import { formatNumber, summarize } from '../statistics.js';
import {
  CONTENDERS,
  LABELS,
  REMUS_NOTE,
  isColo,
  ratioOf,
  type Comparison,
  type Contender,
} from './comparison.js';

/** The contenders that have a result or an error in any comparison. */
export function contendersOf(comparisons: readonly Comparison[]): Contender[] {
  return CONTENDERS.filter((name) =>
    comparisons.some(({ rounds, errors }) => name in rounds || name in errors),
  );
}

export function formatPercent(ratio: number): string {
  return `${(ratio * 100).toFixed(ratio < 0.1 ? 1 : 0)}%`;
}

/** The median and its share of the unprotected result. Empty if the contender did not take part. */
export function cellOf(comparison: Comparison, name: Contender): string {
  const values = comparison.rounds[name];
  if (!values) return name in comparison.errors ? 'failed' : '';
  const ratio = name === 'plain' ? undefined : ratioOf(comparison, name, 'plain');
  return `${formatNumber(summarize(values).median)}${ratio ? ` (${formatPercent(ratio.median)})` : ''}`;
}

export function comparisonTable(comparisons: readonly Comparison[]): string {
  const names = contendersOf(comparisons);
  const head = ['measurement', 'unit', ...names.map((name) => LABELS[name])];
  const rows = comparisons.map((one) => [one.title, one.unit, ...names.map((name) => cellOf(one, name))]);
  const widths = head.map((_, column) => Math.max(...[head, ...rows].map((row) => row[column]?.length ?? 0)));
  const lines = [head, widths.map((width) => '-'.repeat(width)), ...rows].map(
    (row) => `| ${row.map((cell, column) => cell.padEnd(widths[column] ?? 0)).join(' | ')} |`,
  );
  return [...lines, '', ...notes(comparisons)].join('\n').trimEnd();
}

/** Names each peer that beats Kemari. */
function winners(comparison: Comparison): string[] {
  const leads =
    comparison.unit === 'ms'
      ? [{ peer: 'VirtualDomain', lead: ratioOf(comparison, 'kemari', 'plain') }]
      : CONTENDERS.filter(isColo).map((name) => ({
          peer: LABELS[name],
          lead: ratioOf(comparison, name, 'kemari'),
        }));
  return leads.flatMap(({ peer, lead }) =>
    lead && lead.median > 1
      ? [`${comparison.title}: ${peer} wins by a factor of ${lead.median.toFixed(2)}.`]
      : [],
  );
}

function failures({ title, errors }: Comparison): string[] {
  return CONTENDERS.flatMap((name) =>
    errors[name] === undefined ? [] : [`${title}: ${LABELS[name]} failed in ${errors[name]}`],
  );
}

function notes(comparisons: readonly Comparison[]): string[] {
  const names = contendersOf(comparisons);
  const hasDowntime = comparisons.some(({ unit }) => unit === 'ms');
  return [
    ...(names.some(isColo) ? ['The time after "COLO" is its compare_timeout.'] : []),
    ...(names.some((name) => name.startsWith('remus-policy')) ? [REMUS_NOTE] : []),
    ...(hasDowntime ? ['For downtime, VirtualDomain restarts or live-migrates the unprotected guest.'] : []),
    ...comparisons.flatMap(failures),
    ...comparisons.flatMap(winners),
  ];
}
