// Finds the files that a running VM uses on a node, so that a new kind of file needs no entry here.
import { domainPath } from '../../lab/kemari/domain.js';
import type { ProtectedGuest } from '../../scenarios/protected-guest.js';
import { parameterValue, type AdminContext } from './action.js';

/** Volatile files, logs, the shared storage, which belongs to no node, and the program that runs the check. */
const IGNORED = /^\/(?:run|dev|proc|sys|srv|var\/log)\/|^\/usr\/lib\/kemari\/kemari$/;

/** Prints the programs of the engine and its children. */
const PROGRAMS =
  'engine=$(pidof kemari-engine); for pid in $engine $(pgrep --parent $engine); do readlink /proc/$pid/exe; done; :';

export const stateDirectoryOf = ({ resource }: ProtectedGuest): string => `/var/lib/kemari/${resource}`;

/** Prints the regular files among the paths on stdin, their companions such as IMAGE.kemari-changes, and the files below $0. */
const LIST = `while read -r path; do for file in "$path" "$path".kemari-*; do [ ! -f "$file" ] || echo "$file"; done; done
find "$0" -type f`;

/** Returns the domain XML, each file that it or the instance's runtime configuration names, the running programs and the state files. */
export async function usedFiles(context: AdminContext, node: string): Promise<string[]> {
  const { guest } = context;
  const host = guest.lab.node(node);
  const config = (await parameterValue(context, 'config')) || domainPath(guest.resource);
  const text = await host.run(['bash', '-c', 'cat "$0" /run/kemari/"$1"/*.json', config, guest.resource]);
  const named = text.match(/(?<=["'>=])\/[\w./-]+/g) ?? [];
  const programs = (await host.run(['bash', '-c', PROGRAMS])).split('\n');
  const input = `${[config, ...named, ...programs].filter((path) => !IGNORED.test(path)).join('\n')}\n`;
  const files = await host.run(['bash', '-c', LIST, stateDirectoryOf(guest)], { input });
  return [...new Set(files.split('\n'))].sort();
}
