// Draws each metric relative to its target. A bar that ends before the line meets the target.
import { formatNumber } from '../statistics.js';
import type { Verdict } from './fields.js';
import { WIDTH, svgDocument, text } from './svg.js';

const ROW = 26;
const LABEL = 300;
const NUMBER = 150;
const TOP = 48;
/** A bar is cut off at this many times its bound. */
const LONGEST = 2;
const COLOURS = { met: '#2a7f4f', missed: '#b3392f' } as const;

/** Returns the relative bar length: 1 at the target, and more than 1 if the target is missed. */
export function shareOf(
  { field, value, outcome }: Verdict,
  verdicts: readonly Verdict[],
): number | undefined {
  if (value === null || !field.target || (outcome !== 'met' && outcome !== 'missed')) return undefined;
  const { most, least, times } = field.target;
  const base = times === undefined ? 1 : (verdicts.find((other) => other.field.name === times)?.value ?? NaN);
  const share = most === undefined ? ((least ?? NaN) * base) / value : value / (most * base);
  return Number.isFinite(share) ? share : undefined;
}

/** An SVG document. */
export function plot(verdicts: readonly Verdict[], title: string): string {
  const scale = (WIDTH - LABEL - NUMBER) / LONGEST;
  const bars = verdicts.flatMap((verdict) => {
    const share = shareOf(verdict, verdicts);
    return share === undefined ? [] : [{ verdict, share }];
  });
  const height = TOP + bars.length * ROW + 16;
  const lines = bars.map(({ verdict, share }, index) => {
    const y = TOP + index * ROW;
    const colour = verdict.outcome === 'met' ? COLOURS.met : COLOURS.missed;
    const { field, value, wanted } = verdict;
    const number = `${formatNumber(value ?? NaN)} (${wanted})`;
    return [
      text(LABEL - 8, y + 15, field.title, ' text-anchor="end"'),
      `<rect x="${LABEL}" y="${y + 3}" width="${(Math.min(share, LONGEST) * scale).toFixed(1)}" height="16" fill="${colour}"/>`,
      text(WIDTH - NUMBER + 8, y + 15, number),
    ].join('');
  });
  const bound = LABEL + scale;
  return svgDocument(title, height, [
    ...lines,
    `<line x1="${bound}" x2="${bound}" y1="${TOP - 6}" y2="${height - 10}" stroke="black" stroke-dasharray="4 3"/>`,
    `<text x="${bound}" y="${TOP - 10}" text-anchor="middle">target</text>`,
  ]);
}
