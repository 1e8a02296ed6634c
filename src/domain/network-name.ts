// Names the network of each interface, for the option `--bridge OLD=NAME` of kemari import.
import { shellWord } from '../common/shell-word.js';
import { attributeAt, findAll, type Element } from '../common/xml.js';

/** Every value of OLD that selects the interface at this index. The first is the one that messages use. */
export function networkNames(nic: Element, index: number): [string, ...string[]] {
  const position = `interface${index + 1}`;
  const [first, ...more] = ['network', 'bridge', 'dev'].flatMap(
    (name) => attributeAt(nic, 'source', name) || [],
  );
  if (first === undefined) return [position];
  const group = attributeAt(nic, 'source', 'portgroup');
  return group ? [`${first}/${group}`, first, ...more, position] : [first, ...more, position];
}

/** The value of `--bridge` to advise for each interface. A plain NAME would join several networks. */
export function bridgeOptions(domain: Element): string[] {
  const nics = findAll(domain, 'devices/interface');
  const names = nics.map((nic, index) => networkNames(nic, index)[0]);
  const isSingle = new Set(names).size === 1;
  return names.map((name, index) =>
    isSingle && nics[index]?.attributes.get('type') !== 'bridge' ? 'NAME' : `${name}=NAME`,
  );
}

export function bridgeAdvice(option: string): string {
  return `kemari import --bridge ${shellWord(option)}`;
}
