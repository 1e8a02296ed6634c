// The parts and columns of npm run bench -- --heavy, and those that a command line selects.
import type { Arguments } from '../arguments.js';

const QUICK_PARTS = [
  'heavy-random',
  'heavy-slow-link',
  'heavy-sweep',
  'heavy-bytes',
  'heavy-pause-step',
  'heavy-off',
  'heavy-serial',
  'heavy-mixed',
  'heavy-tracker',
] as const;
export const PARTS = [...QUICK_PARTS, 'heavy-jvm', 'heavy-redis', 'heavy-tracker-16gib'] as const;
export type Part = (typeof PARTS)[number];

/** Kemari with the tracker strategy of the guest's accelerator, and with that of KVM. */
export const STRATEGIES = ['default-strategy', 'kvm-strategy'] as const;
export type Strategy = (typeof STRATEGIES)[number];
export const COLUMNS = [...STRATEGIES, 'qemu-colo'] as const;
export type Column = 'unprotected' | (typeof COLUMNS)[number];

export interface Selection {
  readonly parts: readonly Part[];
  readonly strategies: readonly Strategy[];
  readonly withColo: boolean;
}

/** Returns those of `names` that `--only` names, or `otherwise` if it names none of them. */
export function named<T extends string>(
  only: readonly string[],
  names: readonly T[],
  otherwise = names,
): readonly T[] {
  const some = names.filter((name) => only.includes(name));
  return some.length > 0 ? some : otherwise;
}

/** A quick run omits COLO and the long parts, unless `--only` names them. */
export function select({ only, quick }: Pick<Arguments, 'only' | 'quick'>): Selection {
  return {
    parts: named(only, PARTS, quick ? QUICK_PARTS : PARTS),
    strategies: named(only, STRATEGIES),
    withColo: named(only, COLUMNS, quick ? STRATEGIES : COLUMNS).includes('qemu-colo'),
  };
}
