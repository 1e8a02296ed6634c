// Draws one panel for each load, with the rates as shares of the unprotected rate. The table has the other contenders.
import { svgDocument, text, WIDTH } from '../report/svg.js';
import { COLO_TIMEOUTS_MS, REMUS_NOTE, ratioOf, type Comparison, type Contender } from './comparison.js';
import { contendersOf, formatPercent } from './table.js';

interface Bar {
  readonly label: string;
  readonly colour: string;
  /** The bar shows the fastest of them. */
  readonly contenders: readonly Contender[];
}

const BARS: readonly Bar[] = [
  { label: 'Kemari', colour: '#2f80c3', contenders: ['kemari'] },
  { label: 'Kemari, compare', colour: '#9cc8e8', contenders: ['kemari-compare'] },
  { label: 'COLO', colour: '#ee9a44', contenders: ['colo', 'colo-10ms'] },
  { label: "Remus's policy", colour: '#a8a8a8', contenders: ['remus-policy'] },
];
const COLUMNS = 2;
const MARGIN = 16;
const TOP = 62;
/** Where the bars of a panel begin, and their length at 100%. A longer bar ends there too. */
const LEFT = 160;
const FULL = 230;
const ROW = 20;
const HEADING = 22;
const AXIS = 30;

const xOf = (share: number): number => Math.round(LEFT + Math.min(share, 1) * FULL);

function bar(comparison: Comparison, { label, colour, contenders }: Bar, y: number): string {
  const [ratio] = contenders
    .flatMap((name) => ratioOf(comparison, name, 'plain') ?? [])
    .sort((a, b) => b.median - a.median);
  const name = text(0, y + 14, label);
  const hasFailed = contenders.some((one) => one in comparison.errors);
  if (!ratio) return name + text(LEFT + 6, y + 14, hasFailed ? 'failed' : 'not measured');
  return [
    name,
    text(LEFT - 8, y + 14, formatPercent(ratio.median), ' text-anchor="end"'),
    `<rect x="${LEFT}" y="${y + 2}" width="${Math.max(1, xOf(ratio.median) - LEFT)}" height="${ROW - 4}" fill="${colour}"/>`,
    `<path d="M${xOf(ratio.least)} ${y + ROW / 2}H${xOf(ratio.most)}" stroke="black"/>`,
  ].join('');
}

function panel(comparison: Comparison, bars: readonly Bar[]): string[] {
  const bottom = HEADING + bars.length * ROW;
  return [
    text(0, 14, comparison.title, ' font-weight="bold"'),
    ...[0, 0.5, 1].map(
      (share) =>
        `<path d="M${xOf(share)} ${HEADING}V${bottom}" stroke="#ccc"/>` +
        text(xOf(share), bottom + 13, `${share * 100}%`, ' text-anchor="middle" font-size="10" fill="#666"'),
    ),
    ...bars.map((one, row) => bar(comparison, one, HEADING + row * ROW)),
  ];
}

/** An SVG document. It omits downtimes. */
export function plotComparisons(comparisons: readonly Comparison[], conditions: string): string {
  const rates = comparisons.filter(({ unit }) => unit !== 'ms');
  const bars = BARS.filter(({ contenders }) => contendersOf(rates).some((name) => contenders.includes(name)));
  const step = HEADING + bars.length * ROW + AXIS;
  const bottom = TOP + Math.ceil(rates.length / COLUMNS) * step;
  const timeouts = Object.values(COLO_TIMEOUTS_MS).join(' and ');
  return svgDocument("Rate as a share of the unprotected guest's rate (more is better)", bottom + 54, [
    text(MARGIN, 44, conditions, ' fill="#666"'),
    ...rates.flatMap((comparison, at) => [
      `<g transform="translate(${MARGIN + ((at % COLUMNS) * WIDTH) / COLUMNS} ${TOP + Math.floor(at / COLUMNS) * step})">`,
      ...panel(comparison, bars),
      '</g>',
    ]),
    text(MARGIN, bottom + 10, 'A bar shows the median, and a line shows the range over the rounds.'),
    text(MARGIN, bottom + 26, `COLO uses the faster of two compare timeouts, ${timeouts} ms.`),
    text(MARGIN, bottom + 42, REMUS_NOTE),
  ]);
}
