// Under high load, Pacemaker runs one action at a time on a node, or in the whole cluster. It takes the first action of its
// graph, and the graph follows the order of the resources in the CIB. A repeated demote would therefore always precede the
// actions of a later VM. The waiting VM moves its clone to the end. That changes no setting, so nothing has to be undone.
//
// The scheduler sorts by `priority` first, and also by node scores if the cluster has a `placement-strategy`.
//
// Pacemaker versions: all. See `unpack_resources` and `pcmk__execute_graph` in 2.1.5 and 3.0.0.
import { limits } from '../../common/limits.js';
import { descendants, escapeAttribute } from '../../common/xml.js';
import { parseCib } from '../cib.js';
import { idOf } from '../resources.js';
import { tool } from '../tools.js';

const cibadmin = (...args: string[]): Promise<string> =>
  tool('cibadmin', args, limits.cib_bytes, limits.whole_cib_ms);

/** Moves the clone of `resource` to the end if one of `others` follows it. @throws AgentError if the update fails */
export async function moveBehind(resource: string, others: readonly string[]): Promise<void> {
  if (others.length === 0) return;
  const text = await cibadmin('--query', '--scope', 'resources');
  const { children } = parseCib(text);
  const indexOf = (id: string): number =>
    children.findIndex((child) => descendants(child, 'primitive').some((one) => idOf(one) === id));
  const clone = children[indexOf(resource)];
  if (!clone || others.every((other) => indexOf(other) < indexOf(resource))) return;
  // A position also counts comments. cibadmin indents each child of the section by two spaces.
  const position = children.length + (text.match(/^ {2}<!--/gm)?.length ?? 0) - 1;
  const path = escapeAttribute(`/cib/configuration/resources/${clone.name}[@id='${idOf(clone)}']`);
  const move = `<change operation="move" path="${path}" position="${position}"/>`;
  await cibadmin('--patch', '--xml-text', `<diff format="2">${move}</diff>`);
}
