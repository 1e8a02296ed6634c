// The support table. It classifies the XML, holds the text of notices and refusals, and generates docs/reference/domain-xml.md.
import { ADAPTED, type AdaptedFeature } from './adapted.js';
import { REFUSED, type RefusedFeature } from './refused.js';
import type { RefusedRow, Row } from './row.js';
import { SUPPORTED } from './supported.js';

export type Classification =
  | { readonly class: 'supported' }
  | { readonly class: 'adapted'; readonly feature: AdaptedFeature }
  | { readonly class: 'refused'; readonly feature: RefusedFeature };

/** The refusals that `kemari import --drop` resolves. */
export const DROPPABLE: readonly string[] = Object.entries<RefusedRow>(REFUSED).flatMap(
  ([feature, { isDroppable }]) => (isDroppable ? [feature] : []),
);

export function pathsOf({ paths }: Row): string[] {
  return paths?.trim().split(/\s+/) ?? [];
}

function patternOf(row: Row): RegExp {
  const alternatives = pathsOf(row).map((path) =>
    path.replaceAll('{', '(').replaceAll('}', ')').replaceAll(',', '|').replaceAll('*', '[^/]+'),
  );
  return new RegExp(`^(${alternatives.join('|')})$`);
}

/** The first match wins, so a wildcard of an adapted row cannot hide a refusal. */
const PATTERNS: readonly (readonly [RegExp, Classification])[] = [
  ...(Object.keys(REFUSED) as RefusedFeature[]).map(
    (feature) => [patternOf(REFUSED[feature]), { class: 'refused', feature }] as const,
  ),
  ...SUPPORTED.map((row) => [patternOf(row), { class: 'supported' }] as const),
  ...(Object.keys(ADAPTED) as AdaptedFeature[]).map(
    (feature) => [patternOf(ADAPTED[feature]), { class: 'adapted', feature }] as const,
  ),
];

/** Classifies an element or attribute that no reader consumed. */
export function classify(path: string): Classification {
  // An unknown default namespace changes the meaning of the whole element.
  const row = path.endsWith('@xmlns') ? undefined : PATTERNS.find(([pattern]) => pattern.test(path));
  return row?.[1] ?? { class: 'refused', feature: 'unknown' };
}
