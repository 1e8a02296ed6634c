import { AgentError, quote } from '../common/error.js';
import { XmlError, descendants, parseXml, type Element } from '../common/xml.js';

/** Parses the XML output of a cluster tool. @throws AgentError missing-requirement: it is malformed */
export function parseCib(output: string, tool = 'cibadmin'): Element {
  try {
    return parseXml(output);
  } catch (error) {
    if (!(error instanceof XmlError)) throw error;
    throw new AgentError(
      'missing-requirement',
      `failed to parse the XML output of ${tool}: ${quote(error.message)}`,
      {
        cause: error,
      },
    );
  }
}

/** Pacemaker's spellings of false. */
const NO: readonly string[] = ['false', 'no', 'off', 'n', '0'];

/** Pacemaker's spellings of true. */
const YES: readonly string[] = ['true', 'yes', 'on', 'y', '1'];

export function isYes(value: string | undefined): boolean {
  return YES.includes((value ?? '').toLowerCase());
}

export function isNo(value: string | undefined): boolean {
  return NO.includes((value ?? '').toLowerCase());
}

/** Whether the cluster's section of properties turns fencing off. Since Pacemaker 3.0 the property has a second name. */
export function isUnfenced(properties: Element): boolean {
  return descendants(properties, 'nvpair').some(({ attributes }) => {
    const name = attributes.get('name');
    const isIt = name === 'stonith-enabled' || name === 'fencing-enabled';
    return isIt && isNo(attributes.get('value'));
  });
}

/** The names of all nodes, from the CIB's section of nodes. */
export function namesOfNodes(nodes: Element): string[] {
  return descendants(nodes, 'node').flatMap(({ attributes }) => attributes.get('uname') ?? []);
}

/** Node names by Corosync node id. */
export function nodeNamesById(nodes: Element): Map<string, string> {
  return new Map(
    descendants(nodes, 'node').map(({ attributes }) => [
      attributes.get('id') ?? '',
      attributes.get('uname') ?? '',
    ]),
  );
}

/** The value of a permanent attribute, by node, from the CIB's section of nodes. */
export function attributesOfNodes(nodes: Element, name: string): Map<string, string> {
  const found = new Map<string, string>();
  for (const node of descendants(nodes, 'node')) {
    const pair = descendants(node, 'nvpair').find((one) => one.attributes.get('name') === name);
    const [uname, value] = [node.attributes.get('uname'), pair?.attributes.get('value')];
    if (uname !== undefined && value !== undefined) found.set(uname, value);
  }
  return found;
}
