// Reads the output of iptables-save(8). Pure.
import { shellWord } from '../../common/shell-word.js';
import { matchIf, matchState, namesInterface, type ForwardChain, type Match, type Rule } from './rules.js';

/** @param program the command that changes these rules, such as `ip6tables` */
export function readIptables(saved: string, program: string, bridge: string): ForwardChain[] {
  return [...saved.matchAll(/^\*(\w+)$(.*?)^COMMIT$/gms)].flatMap(([, table = '', text = '']) => {
    const policy = /^:FORWARD (ACCEPT|DROP) /m.exec(text)?.[1];
    if (policy === undefined) return [];
    const chains = new Map([...text.matchAll(/^:(\S+)/gm)].map(([, name = '']) => [name, [] as Rule[]]));
    for (const [, chain = '', rule = ''] of text.matchAll(/^-A (\S+)(.*)$/gm))
      chains.get(chain)?.push(readRule(rule, bridge, chains));
    const command = table === 'filter' ? program : `${program} -t ${table}`;
    return {
      ...{ table: `${program.startsWith('ip6') ? 'ip6' : 'ip'} ${table}`, name: 'FORWARD', chains },
      is_ipv6: program.startsWith('ip6'),
      policy: policy === 'DROP' ? 'drop' : 'accept',
      remedy: `${command} -I FORWARD -i ${shellWord(bridge)} -o ${shellWord(bridge)} -j ACCEPT`,
    };
  });
}

function readRule(line: string, bridge: string, chains: ReadonlyMap<string, unknown>): Rule {
  // A comment may contain anything. The target and its options come last.
  const unquoted = line.replaceAll(/"(?:\\.|[^"\\])*"/g, 'TEXT');
  const [options = '', kind, target = ''] = unquoted.split(/ -([jg]) (\S+)/);
  const tests = [...options.matchAll(/ (! )?(-\S+)(?: ([^-!\s]\S*))?/g)].map(
    ([, not, option = '', value = '']) => readTest(option, value, not !== undefined, bridge),
  );
  if (chains.has(target)) return { tests, verdict: { chain: target, is_goto: kind === 'g' } };
  // A program decides about a queued packet.
  if (target.endsWith('QUEUE')) return { tests: [...tests, 'maybe'], verdict: 'accept' };
  return { tests, verdict: VERDICTS.get(target) };
}

const VERDICTS = new Map<string, Rule['verdict']>([
  ['ACCEPT', 'accept'],
  ['DROP', 'drop'],
  ['REJECT', 'drop'],
  ['RETURN', 'return'],
]);

function readTest(option: string, value: string, isNegated: boolean, bridge: string): Match {
  switch (option) {
    case '-m':
    case '--comment':
      return 'yes';
    case '-i':
    case '-o':
      return matchIf(namesInterface(value, bridge, '+'), isNegated);
    case '--physdev-is-bridged':
    case '--physdev-is-in':
    case '--physdev-is-out':
      return matchIf(true, isNegated);
    case '--state':
    case '--ctstate':
      return matchState(value.toLowerCase().split(','), isNegated);
    case '-p':
      // A guest that only answers ping serves no client.
      return value.endsWith('icmp') ? matchIf(false, isNegated) : 'maybe';
    default:
      return 'maybe';
  }
}
