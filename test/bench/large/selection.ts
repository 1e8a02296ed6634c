// The parts and columns of npm run bench -- --large, and those that a command line selects.
import type { Arguments } from '../arguments.js';
import { STRATEGIES, named, type Strategy } from '../heavy/selection.js';

/** The loads that scatter their writes evenly. */
export const EVEN_PARTS = ['large-256mib', 'large-2gib', 'large-8gib'] as const;
export const POOL_PARTS = [...EVEN_PARTS, 'large-skewed'] as const;
const DEFAULT_PARTS = [...POOL_PARTS, 'large-postgres', 'large-tracker'] as const;
/** The comparisons with the last release, which run only when named. */
export const RELEASE_PARTS = ['large-release', 'heavy-release', 'versus-release'] as const;
export type ReleasePart = (typeof RELEASE_PARTS)[number];
export const PARTS = [...DEFAULT_PARTS, ...RELEASE_PARTS] as const;
export type Part = (typeof PARTS)[number];

/** The names that `--only` accepts. */
export const LARGE: readonly string[] = [...PARTS, ...STRATEGIES];

export interface Selection {
  readonly parts: readonly Part[];
  readonly strategies: readonly Strategy[];
}

/** A quick run has only the loads of the synthetic writer, unless `--only` names other parts. */
export function select({ only, quick }: Pick<Arguments, 'only' | 'quick'>): Selection {
  return {
    parts: named(only, PARTS, quick ? POOL_PARTS : DEFAULT_PARTS),
    strategies: named(only, STRATEGIES),
  };
}
