// Finds the files that a running VM uses on a node, so that a new kind of file needs no entry here.
import type { ProtectedGuest } from '../../scenarios/protected-guest.js';
import { parameterValue, type AdminContext } from './action.js';
import { domainPath } from '../../lab/kemari/domain.js';

/** Volatile files, logs, and the shared storage, which belongs to no node. */
const IGNORED = /^\/(?:run|dev|proc|sys|srv|var\/log)\//;

export const stateDirectoryOf = ({ resource }: ProtectedGuest): string => `/var/lib/kemari/${resource}`;

/** Prints the regular files among the paths on stdin, their companions such as IMAGE.kemari-changes, and the files below $0. */
const LIST = `while read -r path; do for file in "$path" "$path".kemari-*; do [ ! -f "$file" ] || echo "$file"; done; done
find "$0" -type f`;

/** Returns the domain XML, each file that it or the instance's runtime configuration names, and the state directory's files. */
export async function usedFiles(context: AdminContext, node: string): Promise<string[]> {
  const { guest } = context;
  const host = guest.lab.node(node);
  const config = (await parameterValue(context, 'config')) || domainPath(guest.resource);
  const text = await host.run(['bash', '-c', 'cat "$0" /run/kemari/"$1"/*.json', config, guest.resource]);
  const named = text.match(/(?<=["'>=])\/[\w./-]+/g) ?? [];
  const input = `${[config, ...named].filter((path) => !IGNORED.test(path)).join('\n')}\n`;
  const files = await host.run(['bash', '-c', LIST, stateDirectoryOf(guest)], { input });
  return [...new Set(files.split('\n'))].sort();
}
