import { AgentError, quote } from '../common/error.js';
import { XmlError, descendants, parseTrustedXml, type Element } from '../common/xml.js';

/** Parses the XML output of a cluster tool. @throws AgentError missing-requirement: it is malformed */
export function parseCib(output: string, tool = 'cibadmin'): Element {
  try {
    return parseWithRepair(output);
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

/** An ampersand that begins no reference, or an opening angle bracket. */
const UNESCAPED = /&(?!(?:amp|lt|gt|quot|apos|#\d+|#x[\da-fA-F]+);)|</g;

/** Pacemaker 2.1.5 does not escape the rest of an attribute value after a character outside ASCII. */
function parseWithRepair(output: string): Element {
  try {
    return parseTrustedXml(output);
  } catch {
    const escape = (value: string) => value.replace(UNESCAPED, (sign) => `&#${sign.charCodeAt(0)};`);
    return parseTrustedXml(output.replace(/="[^"]*"/g, escape));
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

/** Pacemaker Remote and guest nodes are left out, because they never run an instance. */
function clusterNodes(nodes: Element): Element[] {
  return descendants(nodes, 'node').filter(({ attributes }) => attributes.get('type') !== 'remote');
}

/** Whether the status section lists the node as a Pacemaker Remote or guest node. */
export function isRemoteNode(cib: Element, name: string): boolean {
  return descendants(cib, 'node_state').some(
    ({ attributes }) => attributes.get('uname') === name && isYes(attributes.get('remote_node')),
  );
}

/** The names of the cluster nodes, from the CIB's section of nodes. */
export function namesOfNodes(nodes: Element): string[] {
  return clusterNodes(nodes).flatMap(({ attributes }) => attributes.get('uname') ?? []);
}

/** Node names by Corosync node id. */
export function nodeNamesById(nodes: Element): Map<string, string> {
  return new Map(
    clusterNodes(nodes).map(({ attributes }) => [attributes.get('id') ?? '', attributes.get('uname') ?? '']),
  );
}

/** The value of a permanent attribute, by node, from the CIB's section of nodes. */
export function attributesOfNodes(nodes: Element, name: string): Map<string, string> {
  const found = new Map<string, string>();
  for (const node of clusterNodes(nodes)) {
    const pair = descendants(node, 'nvpair').find((one) => one.attributes.get('name') === name);
    const [uname, value] = [node.attributes.get('uname'), pair?.attributes.get('value')];
    if (uname !== undefined && value !== undefined) found.set(uname, value);
  }
  return found;
}
