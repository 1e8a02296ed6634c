// The parts and columns of npm run bench -- --large, and those that a command line selects.
import type { Arguments } from '../arguments.js';
import { STRATEGIES, named, type Strategy } from '../heavy/selection.js';

/** The loads that scatter their writes evenly. */
export const EVEN_PARTS = ['large-256mib', 'large-2gib', 'large-8gib'] as const;
export const POOL_PARTS = [...EVEN_PARTS, 'large-skewed'] as const;
export const PARTS = [...POOL_PARTS] as const;
export type Part = (typeof PARTS)[number];

/** The names that `--only` accepts. */
export const LARGE: readonly string[] = [...PARTS, ...STRATEGIES];

export interface Selection {
  readonly parts: readonly Part[];
  readonly strategies: readonly Strategy[];
}

export function select({ only, quick }: Pick<Arguments, 'only' | 'quick'>): Selection {
  return { parts: named(only, PARTS, quick ? POOL_PARTS : PARTS), strategies: named(only, STRATEGIES) };
}
