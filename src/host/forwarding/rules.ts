// Predicts what a firewall does with the first packet of a connection that crosses a bridge. Pure.

/** `maybe`: the result depends on the packet, or on a test that Kemari does not know. */
export type Match = 'yes' | 'no' | 'maybe';
type Outcome = 'accept' | 'drop' | 'return';

export interface Rule {
  /** All of them must match. */
  readonly tests: readonly Match[];
  /** Undefined if the packet continues with the next rule. A `goto` does not return to this chain. */
  readonly verdict: Outcome | { readonly chain: string; readonly is_goto: boolean } | undefined;
}

/** A chain at the forward hook, as it applies to one bridge. A packet must pass every such chain. */
export interface ForwardChain {
  readonly table: string;
  readonly name: string;
  readonly is_ipv6: boolean;
  readonly policy: 'accept' | 'drop';
  /** All chains of the table. */
  readonly chains: ReadonlyMap<string, readonly Rule[]>;
  /** The command that lets the bridge's packets pass. */
  readonly remedy: string;
}

export function matchIf(condition: boolean, isNegated = false): Match {
  return condition === isNegated ? 'no' : 'yes';
}

/** The first packet has the state `new`, unless a rule in another table exempts it from connection tracking. */
export function matchState(states: readonly string[], isNegated: boolean): Match {
  if (states.includes('new')) return matchIf(true, isNegated);
  return states.includes('untracked') ? 'maybe' : matchIf(false, isNegated);
}

/** `wildcard` ends a prefix. */
export function namesInterface(pattern: string, name: string, wildcard: '+' | '*'): boolean {
  return pattern.endsWith(wildcard) ? name.startsWith(pattern.slice(0, -1)) : pattern === name;
}

/** `all`: no rule can accept the packet. `default`: only a rule for particular packets can. */
export function dropsOf(chain: ForwardChain): 'all' | 'default' | 'none' {
  if (!mayAccept(chain, true)) return 'all';
  return mayAccept(chain, false) ? 'none' : 'default';
}

/** @param triesMaybe also follows the rules that may match */
function mayAccept({ name, policy, chains }: ForwardChain, triesMaybe: boolean): boolean {
  const known = new Map<string, ReadonlySet<Outcome>>();
  // The kernel rejects loops.
  const walk = (chain: string): ReadonlySet<Outcome> => {
    const outcomes = new Set<Outcome>();
    for (const { tests, verdict } of chains.get(chain) ?? []) {
      const isCertain = !tests.includes('maybe');
      if (verdict === undefined || tests.includes('no') || !(isCertain || triesMaybe)) continue;
      const results = new Set(typeof verdict === 'string' ? [verdict] : outcomesOf(verdict.chain));
      const continues = typeof verdict !== 'string' && !verdict.is_goto && results.delete('return');
      for (const result of results) outcomes.add(result);
      if (isCertain && !continues) return outcomes;
    }
    return outcomes.add('return');
  };
  const outcomesOf = (chain: string): ReadonlySet<Outcome> => {
    const outcomes = known.get(chain) ?? walk(chain);
    known.set(chain, outcomes);
    return outcomes;
  };
  return [...outcomesOf(name)].some((outcome) => (outcome === 'return' ? policy : outcome) === 'accept');
}
