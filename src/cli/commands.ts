import { actionCommands } from './commands/actions.js';
import { adoptCommands } from './commands/adopt.js';
import { backupCommands } from './commands/backup.js';
import type { Command, CommandGroup } from './commands/command.js';
import { diskCommands } from './commands/disks.js';
import { drillCommand } from './commands/drill.js';
import { driveCommands } from './commands/drives.js';
import { guestCommands } from './commands/guest.js';
import { internalCommands } from './commands/internal.js';
import { monitoringCommands } from './commands/monitoring.js';
import { recoveryCommands } from './commands/recovery.js';
import { restoreCommands } from './commands/restore.js';
import { setupCommands } from './commands/setup.js';

/** The operator commands, in the order of the help. */
export const groups: readonly CommandGroup[] = [
  { title: 'Set up a host or a VM', commands: [...adoptCommands, ...setupCommands] },
  { title: 'Monitor the cluster', commands: monitoringCommands },
  { title: 'Control a guest', commands: [...guestCommands, drillCommand] },
  {
    title: 'Manage the disks',
    commands: [...driveCommands, ...backupCommands, ...restoreCommands, ...diskCommands],
  },
  { title: 'Recover from a failure', commands: recoveryCommands },
];

export const commands: readonly Command[] = [
  ...actionCommands,
  ...internalCommands,
  ...groups.flatMap((group) => group.commands),
  {
    name: 'man',
    summary: 'Print a manual page: agent or program',
    kind: 'internal',
    run: async (_env, given) => {
      const [{ agentPage, commandPage }, { writeAll }] = await Promise.all([
        import('./man.js'),
        import('../common/write-all.js'),
      ]);
      writeAll(1, given.arguments[0] === 'program' ? commandPage(commands) : agentPage());
      return 0;
    },
  },
  {
    name: 'completion',
    summary: 'Print the Bash completion',
    kind: 'internal',
    run: async () => {
      const [{ bashCompletion }, { writeAll }] = await Promise.all([
        import('./completion.js'),
        import('../common/write-all.js'),
      ]);
      writeAll(1, bashCompletion(commands));
      return 0;
    },
  },
];
