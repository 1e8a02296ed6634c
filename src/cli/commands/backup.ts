import { AgentError } from '../../common/error.js';
import type { Environment } from '../../common/paths.js';
import type { Command, ParsedArguments } from './command.js';
import { ifPrimary, json, rate } from './disk-options.js';

/** Commands that make and check backups. */
export const backupCommands: readonly Command[] = [
  {
    name: 'backup',
    summary: 'Back up the disks of a running guest',
    description:
      'Copy all disks, the UEFI variables, the TPM state and the domain XML at one acknowledged checkpoint. The guest keeps running and stays protected. Run this on the node that runs the guest. If the guest has an agent, its file systems are frozen briefly at the end. An incremental backup builds on the newest backup of the VM in the same parent directory. If the changes since then are unknown, the command says so and makes a full backup. With --all, run the command on every node at the same time. Each node then backs up the guests that it runs, repeats a backup that a move has cancelled, and prints nothing on success.',
    kind: 'operator',
    arguments: [
      { name: 'resource', required: false, summary: 'Resource whose guest runs on this node' },
      { name: 'directory', required: false, summary: 'New or empty directory' },
    ],
    options: [
      rate,
      { name: 'base', value: 'DIRECTORY', summary: 'Make an incremental backup on this earlier backup' },
      { name: 'all', value: 'DIRECTORY', summary: 'Back up all VMs incrementally, into DIRECTORY/VM/TIME' },
      {
        name: 'keep',
        value: 'DAYS',
        summary:
          "With --all, delete each chain in a VM's directory once all its backups are older. They are lost",
      },
    ],
    switches: [
      { name: 'incremental', summary: 'Store only the changes since the previous backup' },
      { name: 'skip-freeze', summary: "Do not freeze the guest's file systems" },
      ifPrimary,
      json,
    ],
    examples: [
      ['kemari backup vm1 /backup/vm1-monday --rate 50', 'Back up at 50 MiB/s'],
      ['kemari backup vm1 /backup/vm1-tuesday --incremental', 'Store only the changes since Monday'],
      ['kemari backup --all /backup --keep 14', 'The nightly job of every node'],
    ],
    codes: [
      [0, 'The backup is complete, or --if-primary has skipped it.'],
      [
        1,
        'The backup failed or was cancelled, and its files were removed. With --all, at least one VM has failed.',
      ],
    ],
    run: runBackup,
  },
  {
    name: 'check-backup',
    summary: 'Check a backup without restoring it',
    description:
      'Compare a backup, and the earlier backups that it needs, with their checksums. The command needs no cluster. After a failed check, the next backup that would build on the damaged one is a full backup.',
    kind: 'operator',
    arguments: [{ name: 'directory', required: true, summary: 'Directory written by kemari backup' }],
    switches: [
      { name: 'all', summary: 'Check each backup in DIRECTORY/VM, and print nothing on success' },
      json,
    ],
    examples: [
      ['kemari check-backup /backup/vm1-tuesday', 'Also checks the backup of Monday, its base'],
      ['kemari check-backup --all /backup', 'The monthly job of every node'],
    ],
    codes: [
      [0, 'The backup is complete, and no checksum differs.'],
      [1, 'The backup is damaged or incomplete, or the check was cancelled.'],
    ],
    async run(_env, given) {
      const { checkAllBackupsCommand, checkBackupCommand } = await import('../backup.js');
      const check = given.switches.has('all') ? checkAllBackupsCommand : checkBackupCommand;
      return await check({ directory: given.arguments[0] ?? '', json: given.switches.has('json') });
    },
  },
];

async function runBackup(env: Environment, given: ParsedArguments): Promise<number> {
  const misuse = (problem: string) =>
    new AgentError('unknown-command', `${problem}: see kemari backup --help`);
  const [resource, directory] = given.arguments;
  const all = given.options.get('all')?.at(-1);
  const keep = given.options.get('keep')?.at(-1);
  const base = given.options.get('base')?.at(-1);
  const if_primary = given.switches.has('if-primary');
  const common = {
    rate: given.options.get('rate') ?? [],
    freeze: !given.switches.has('skip-freeze'),
    json: given.switches.has('json'),
  };
  if (all !== undefined) {
    if (resource !== undefined || base !== undefined || if_primary)
      throw misuse('--all takes one directory, and no resource, --base or --if-primary');
    return await (
      await import('../backup-all.js')
    ).backupAllCommand({ ...common, directory: all, keep }, env);
  }
  if (keep !== undefined) throw misuse('--keep needs --all');
  if (resource === undefined || directory === undefined)
    throw misuse('give a resource and a directory, or --all DIRECTORY');
  const incremental = given.switches.has('incremental');
  const { backupCommand } = await import('../backup.js');
  return await backupCommand({ ...common, resource, directory, incremental, base, if_primary }, env);
}
