// Lays out the screen of `kemari top`. Pure.
import { printable } from '../common/printable.js';
import { formatTimestamp } from '../common/timestamp.js';
import type { Protection } from './overview.js';
import type { Rates } from './rates.js';
import { headline } from './summary.js';

export interface TopVm {
  readonly resource: string;
  readonly protection: Protection;
  /** Undefined unless the guest runs on this node. */
  readonly rates: readonly (Rates | undefined)[] | undefined;
}

export interface TopView {
  readonly now_ms: number;
  readonly vms: readonly TopVm[];
  /** Shown if there is no VM. */
  readonly note: string;
  /** The index of the first VM on the screen. */
  readonly first: number;
  readonly columns: number;
  readonly rows: number;
  /** The terminal can display block characters. */
  readonly has_unicode: boolean;
}

const LEVELS = { unicode: '▁▂▃▄▅▆▇█', ascii: '_.:-=+*#' } as const;

/** Draws the last `width` values, scaled from zero to their maximum. A missing value is a blank. */
export function sparkline(values: readonly (number | undefined)[], width: number, levels: string): string {
  const shown = values.slice(Math.max(values.length - width, 0));
  const peak = Math.max(...shown.map((value) => value ?? 0), Number.MIN_VALUE);
  const level = (value: number) => levels.charAt(Math.round((value / peak) * (levels.length - 1)));
  return shown
    .map((value) => (value === undefined ? ' ' : level(value)))
    .join('')
    .padStart(width);
}

const series: readonly (readonly [
  label: string,
  unit: string,
  read: (rates: Rates) => number | undefined,
])[] = [
  ['pause', 'ms', (rates) => rates.pause_ms],
  ['output delay', 'ms', (rates) => rates.output_delay_ms],
  ['checkpoints', '/s', (rates) => rates.checkpoints_per_s],
  ['dirty pages', '/s', (rates) => rates.pages_per_s],
  ['link', 'MiB/s', (rates) => rates.link_bytes_per_s / 2 ** 20],
];

/** At most six characters. */
function figure(value: number | undefined): string {
  if (value === undefined) return '-';
  if (value >= 1e6) return `${Math.round(value / 1000)}k`;
  return value.toFixed(value >= 100 ? 0 : value >= 10 ? 1 : 2);
}

/** The width of a line without its sparkline, plus the unused last column. */
const TEXT_COLUMNS = 40;

/** Breaks a text into indented lines, between words if possible. */
function wrapped(text: string, columns: number): string[] {
  const width = Math.max(columns - 3, 1);
  const line = new RegExp(String.raw`(?! )(?:.{1,${width}}(?= |$)|.{${width}})`, 'g');
  return [...printable(text).matchAll(line)].map(([part]) => `  ${part}`);
}

function block({ resource, protection, rates }: TopVm, { columns, has_unicode }: TopView): string[] {
  const { primary, reason, nodes } = protection;
  const lines = [
    headline(resource, protection),
    ...wrapped(reason ?? nodes.map(({ node, status }) => `${node}: ${status}`).join('   '), columns),
  ];
  if (!rates)
    return primary === null
      ? lines
      : [...lines, `  The guest runs on ${primary}. Run kemari top there as root for the graphs.`];
  const width = Math.max(columns - TEXT_COLUMNS, 1);
  const graphs = series.map(([label, unit, read]) => {
    const values = rates.slice(-width).map((one) => one && read(one));
    const known = values.filter((value) => value !== undefined);
    const peak = figure(known.length > 0 ? Math.max(...known) : undefined);
    const graph = sparkline(values, width, LEVELS[has_unicode ? 'unicode' : 'ascii']);
    return `  ${label.padEnd(12)} ${figure(values.at(-1)).padStart(6)} ${unit.padEnd(5)} ${graph} max ${peak.padStart(6)}`;
  });
  return [...lines, ...graphs];
}

/** Returns at most `rows` lines of fewer than `columns` characters, so that the terminal neither wraps nor scrolls. */
export function topScreen(view: TopView): string[] {
  const { vms, first, rows, columns } = view;
  const body: string[][] = [];
  let free = rows - 1;
  for (const vm of vms.slice(first)) {
    const lines = block(vm, view);
    if (lines.length > free && body.length > 0) break;
    body.push(lines);
    free -= lines.length;
  }
  const isPartial = body.length < vms.length;
  const range = isPartial
    ? `VMs ${first + 1}-${first + body.length} of ${vms.length}   arrows: scroll   `
    : '';
  const spaced = body.flatMap((lines) => (free >= body.length ? ['', ...lines] : lines));
  return [
    `kemari top   ${formatTimestamp(view.now_ms)}   ${range}q: quit`,
    ...(vms.length > 0 ? spaced : ['', view.note]),
  ]
    .slice(0, rows)
    .map((line) => printable(line).slice(0, columns - 1));
}
