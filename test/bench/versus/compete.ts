// Alternates one load between the contenders.
import { measured, orderOf, type Subject } from '../rounds.js';
import { messagesOf } from '../runner.js';
import { isColo, type Comparison, type Contender } from './comparison.js';

export interface Entrant extends Subject {
  readonly name: Contender;
}

export interface Contest<T extends Entrant> extends Pick<Comparison, 'measure' | 'unit'> {
  readonly rounds: number;
  readonly entrants: readonly T[];
  /** Measures one round. Returns one value per comparison title. */
  readonly load: (entrant: T) => Promise<ReadonlyMap<string, number>>;
  readonly progress: (text: string) => void;
}

/**
 * A failure of COLO is a result: COLO leaves the contest, and the comparisons keep its error.
 * @throws if any other contender fails
 */
export async function compete<T extends Entrant>(contest: Contest<T>): Promise<Comparison[]> {
  const { measure, unit, entrants, load, progress } = contest;
  const values = new Map<string, Map<Contender, number[]>>();
  const errors: Partial<Record<Contender, string>> = {};
  for (let round = 0; round < contest.rounds; round += 1) {
    for (const entrant of orderOf(entrants, round).filter(({ name }) => !(name in errors))) {
      const { name } = entrant;
      progress(`(round ${round + 1} of ${contest.rounds}: ${name})`);
      try {
        for (const [title, value] of await measured(entrant, () => load(entrant))) {
          const row = values.get(title) ?? new Map<Contender, number[]>();
          values.set(title, row.set(name, [...(row.get(name) ?? []), value]));
        }
      } catch (error) {
        if (!isColo(name)) throw new Error(`${name} failed in round ${round + 1}`, { cause: error });
        errors[name] = `round ${round + 1}: ${messagesOf(error)}`;
      }
    }
  }
  return [...values].map(([title, row]) => {
    const rounds = Object.fromEntries([...row].filter(([name]) => !(name in errors)));
    return { measure, title, unit, rounds, errors };
  });
}
