// Reads the output of `nft --json list ruleset`; see libnftables-json(5). Pure.
import * as v from 'valibot';
import { shellWord } from '../../common/shell-word.js';
import { matchIf, matchState, namesInterface, type ForwardChain, type Match, type Rule } from './rules.js';

const place = { family: v.string(), table: v.string() };
/** nft prints null for a test of iptables that it cannot translate. */
const statements = v.array(v.fallback(v.record(v.string(), v.unknown()), {}));
const entry = v.partial(
  v.object({
    table: v.object({ family: v.string(), name: v.string(), flags: v.optional(v.unknown()) }),
    chain: v.object({
      ...place,
      name: v.string(),
      hook: v.optional(v.string()),
      policy: v.optional(v.string()),
    }),
    rule: v.object({ ...place, chain: v.string(), expr: statements }),
  }),
);
const ruleset = v.pipe(v.string(), v.parseJson(), v.object({ nftables: v.array(entry) }));

const key = v.optional(v.object({ key: v.string() }));
const words = v.array(v.string());
const comparison = v.object({
  op: v.picklist(['==', '!=', 'in']),
  left: v.object({ meta: key, ct: key }),
  right: v.union([v.string(), words, v.object({ set: words })]),
});
const jump = v.object({ target: v.string() });

/** The statements that neither test a packet nor decide about it. */
const NEUTRAL = new Set(['counter', 'log', 'mangle', 'flow']);

/** `table` of each result starts with the family. Output that cannot be parsed has no chains. */
export function readNftables(json: string, bridge: string): ForwardChain[] {
  const parsed = v.safeParse(ruleset, json);
  const entries = parsed.success ? parsed.output.nftables : [];
  return entries.flatMap(({ chain: base }) => {
    if (base?.hook !== 'forward') return [];
    const { family, table, name } = base;
    const own = entries.find((one) => one.table?.family === family && one.table.name === table);
    if ([own?.table?.flags].flat().includes('dormant')) return [];
    // In the bridge family, `iifname` is a port.
    const keys = family === 'bridge' ? ['ibrname', 'obrname'] : ['iifname', 'oifname', 'iif', 'oif'];
    const chains = new Map<string, Rule[]>();
    for (const { rule } of entries) {
      if (rule?.family !== family || rule.table !== table) continue;
      const rules = chains.get(rule.chain) ?? [];
      chains.set(rule.chain, rules);
      rules.push(readRule(rule.expr, bridge, keys));
    }
    const tests = keys.slice(0, 2).map((one) => `meta ${one} "${bridge}"`);
    return {
      ...{ table: `${family} ${table}`, name, chains, is_ipv6: family === 'ip6' },
      policy: base.policy === 'drop' ? 'drop' : 'accept',
      remedy: `nft ${shellWord(`insert rule ${family} ${table} ${name} ${tests.join(' ')} accept`)}`,
    };
  });
}

function readRule(
  expression: v.InferOutput<typeof statements>,
  bridge: string,
  keys: readonly string[],
): Rule {
  const tests: Match[] = [];
  for (const statement of expression) {
    const [kind = '', value] = Object.entries(statement)[0] ?? [];
    if (kind === 'accept' || kind === 'drop' || kind === 'return') return { tests, verdict: kind };
    if (kind === 'reject') return { tests, verdict: 'drop' };
    if (kind === 'vmap' || kind === 'queue') return { tests: [...tests, 'maybe'], verdict: 'accept' };
    if ((kind === 'jump' || kind === 'goto') && v.is(jump, value))
      return { tests, verdict: { chain: value.target, is_goto: kind === 'goto' } };
    if (!NEUTRAL.has(kind)) tests.push(kind === 'match' ? readTest(value, bridge, keys) : 'maybe');
  }
  return { tests, verdict: undefined };
}

function readTest(test: unknown, bridge: string, keys: readonly string[]): Match {
  if (!v.is(comparison, test)) return 'maybe';
  const { op, left, right } = test;
  const values = typeof right === 'object' && 'set' in right ? right.set : [right].flat();
  // The ruleset is listed without the elements of named sets.
  if (values.some((value) => value.startsWith('@'))) return 'maybe';
  if (left.ct?.key === 'state') return matchState(values, op === '!=');
  if (!keys.includes(left.meta?.key ?? '')) return 'maybe';
  return matchIf(
    values.some((value) => namesInterface(value, bridge, '*')),
    op === '!=',
  );
}
