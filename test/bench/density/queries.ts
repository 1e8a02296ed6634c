// Counts the calls of cluster tools by Kemari's actions and supervisors.
import { readFile } from 'node:fs/promises';
import type { Lab } from '../../lab/lab.js';

const TOOLS = [
  'attrd_updater',
  'cibadmin',
  'crm_mon',
  'crm_node',
  'crm_resource',
  'crmadmin',
  'stonith_admin',
];
const LOG = '/var/log/cluster-queries';

/** The agents inherit root's PATH, in which /usr/local/sbin comes first. The benchmark's own commands do not search it. */
const INSTALL = `
  : >${LOG}
  for tool; do
    printf '#!/bin/sh\\necho %s "$1" "$2" "$3" >>${LOG}\\nexec /usr/sbin/%s "$@"\\n' "$tool" "$tool" >"/usr/local/sbin/$tool"
    chmod 755 "/usr/local/sbin/$tool"
  done`;

/** Installs a logging wrapper for each tool on every node. */
export async function installQueryCounter(lab: Lab): Promise<void> {
  for (const node of lab.nodes) await lab.node(node).run(['sh', '-ec', INSTALL, 'sh', ...TOOLS]);
}

/** The calls so far on all nodes, including those without power. `command` selects the calls that begin with it. */
export async function countQueries(lab: Lab, command = ''): Promise<number> {
  const logs = await Promise.all(lab.nodes.map((node) => readFile(lab.onDisk(node, LOG), 'utf8')));
  const calls = logs.join('').split('\n').slice(0, -1);
  if (calls.length === 0)
    throw new Error('no cluster query was counted: put /usr/local/sbin before /usr/sbin in PATH');
  return calls.filter((call) => call.startsWith(command)).length;
}
