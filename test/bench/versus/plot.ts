// Draws each contender's rate as a share of the unprotected rate, with the range over the rounds.
import { svgDocument, text } from '../report/svg.js';
import { LABELS, REMUS_NOTE, ratioOf, type Comparison, type Contender } from './comparison.js';
import { contendersOf, formatPercent } from './table.js';

const LEFT = 340;
/** The length of a bar at 100%. Longer bars end at `LONGEST`. */
const FULL = 380;
const LONGEST = 1.2;
const ROW = 17;
const GAP = 12;
const TOP = 56;
const COLOURS: Readonly<Record<Contender, string>> = {
  plain: '#000000',
  kemari: '#0b62a4',
  'kemari-1gbit': '#7ab4de',
  'kemari-compare': '#1b8a5a',
  colo: '#d9730d',
  'colo-10ms': '#f5bd7a',
  'remus-policy': '#707070',
  'remus-policy-1gbit': '#b8b8b8',
};

const xOf = (share: number): number => Math.round(LEFT + Math.min(share, LONGEST) * FULL);

function bar(comparison: Comparison, name: Contender, y: number): string {
  const label = text(LEFT - 8, y + 12, LABELS[name], ' text-anchor="end"');
  const ratio = ratioOf(comparison, name, 'plain');
  if (!ratio) return label + text(LEFT + 6, y + 12, name in comparison.errors ? 'failed' : 'not measured');
  return [
    label,
    `<rect x="${LEFT}" y="${y + 1}" width="${Math.max(1, xOf(ratio.median) - LEFT)}" height="14" fill="${COLOURS[name]}"/>`,
    `<path d="M${xOf(ratio.least)} ${y + 8}H${xOf(ratio.most)}" stroke="black"/>`,
    text(xOf(ratio.most) + 6, y + 12, formatPercent(ratio.median)),
  ].join('');
}

/** An SVG document. It omits downtimes. */
export function plotComparisons(comparisons: readonly Comparison[], title: string): string {
  const rates = comparisons.filter(({ unit }) => unit !== 'ms');
  const names = contendersOf(rates).filter((name) => name !== 'plain');
  const step = names.length * ROW + GAP;
  const bottom = TOP + rates.length * step;
  const height = bottom + 44;
  return svgDocument(title, height, [
    `<path d="M${xOf(1)} ${TOP - 4}V${bottom}" stroke="black" stroke-dasharray="4 3"/>`,
    text(xOf(1), TOP - 10, 'unprotected rate', ' text-anchor="middle"'),
    ...rates.flatMap((comparison, group) => [
      text(16, TOP + group * step + 12, comparison.title, ' font-weight="bold"'),
      ...names.map((name, row) => bar(comparison, name, TOP + group * step + row * ROW)),
    ]),
    text(16, bottom + 14, 'A bar shows the median, and a line shows the range over the rounds.'),
    text(16, bottom + 30, REMUS_NOTE),
  ]);
}
