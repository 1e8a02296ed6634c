// The commands that create a VirtualDomain resource again after a release. Pure.
import { shellWord } from '../../common/shell-word.js';
import type { SavedVirtualDomain } from './saved-definition.js';
import { commandLine } from './step.js';
import { referenceTo, VIRSH, type DomainId } from './virsh.js';

const CREATE = ['pcs', 'resource', 'create'] as const;
const CONFIG = 'config=';

/** Recovers the arguments from a file that has only the command. It reverses the quoting of `shellWord`. */
function argumentsOf(command: string): string[] {
  const words = command.match(/(?:'[^']*'|\\'|[^\s'])+/g) ?? [];
  return words.slice(CREATE.length + 1).map((word) => word.replaceAll(/'([^']*)'|\\(')/g, '$1$2'));
}

/**
 * Pacemaker must not start the guest from an outdated copy, whatever the old constraints prefer. The old config file may
 * name a disk that has moved, or that another VM now has.
 * @param id the current name of the resource, which may differ from the saved one
 * @param outdated the nodes that have an outdated copy
 */
export function recreationCommands(
  id: string,
  domain: DomainId,
  saved: SavedVirtualDomain,
  outdated: readonly string[],
): string[] {
  const words = saved.arguments ?? argumentsOf(saved.command);
  const config = shellWord(
    words.find((word) => word.startsWith(CONFIG))?.slice(CONFIG.length) ?? 'CONFIG_FILE',
  );
  const dump = commandLine(...VIRSH, 'dumpxml', '--inactive', '--security-info', referenceTo(domain));
  const update = [
    `(umask 077; ${dump} >${config})`,
    `# Copy ${config} to each node that has its own copy of that file.`,
  ];
  const command = commandLine(...CREATE, id, ...words);
  if (outdated.length === 0) return [...update, command];
  return [
    ...update,
    `${command} meta is-managed=false`,
    // pcs would replace a plain ban when the operator restores a preference for the same node.
    ...outdated.map((node) =>
      commandLine('pcs', 'constraint', 'location', id, 'rule', 'score=-INFINITY', '#uname', 'eq', node),
    ),
    commandLine('pcs', 'resource', 'manage', id),
  ];
}
