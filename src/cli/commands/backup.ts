import type { Command } from './command.js';
import { ifPrimary, json, rate } from './disk-options.js';

/** Commands that make and check backups. */
export const backupCommands: readonly Command[] = [
  {
    name: 'backup',
    summary: 'Back up the disks of a running guest',
    description:
      'Copy all disks, the UEFI variables, the TPM state and the domain XML at one acknowledged checkpoint. The guest keeps running and stays protected. Run this on the node that runs the guest. If the guest has an agent, its file systems are frozen briefly at the end. An incremental backup builds on the newest backup of the VM in the same parent directory. If the changes since then are unknown, the command says so and makes a full backup.',
    kind: 'operator',
    arguments: [
      { name: 'resource', required: true, summary: 'Resource whose guest runs on this node' },
      { name: 'directory', required: true, summary: 'New or empty directory' },
    ],
    options: [
      rate,
      { name: 'base', value: 'DIRECTORY', summary: 'Make an incremental backup on this earlier backup' },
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
    ],
    codes: [
      [0, 'The backup is complete, or --if-primary has skipped it.'],
      [1, 'The backup failed or was cancelled, and its files were removed.'],
    ],
    run: async (env, given) =>
      (await import('../backup.js')).backupCommand(
        {
          resource: given.arguments[0] ?? '',
          directory: given.arguments[1] ?? '',
          rate: given.options.get('rate') ?? [],
          incremental: given.switches.has('incremental'),
          base: given.options.get('base')?.at(-1),
          if_primary: given.switches.has('if-primary'),
          freeze: !given.switches.has('skip-freeze'),
          json: given.switches.has('json'),
        },
        env,
      ),
  },
  {
    name: 'check-backup',
    summary: 'Check a backup without restoring it',
    description:
      'Compare a backup, and the earlier backups that it needs, with their checksums. The command needs no cluster. After a failed check, the next backup that would build on the damaged one is a full backup.',
    kind: 'operator',
    arguments: [{ name: 'directory', required: true, summary: 'Directory written by kemari backup' }],
    switches: [json],
    examples: [['kemari check-backup /backup/vm1-tuesday', 'Also checks the backup of Monday, its base']],
    codes: [
      [0, 'The backup is complete, and no checksum differs.'],
      [1, 'The backup is damaged or incomplete, or the check was cancelled.'],
    ],
    run: async (_env, given) =>
      (await import('../backup.js')).checkBackupCommand({
        directory: given.arguments[0] ?? '',
        json: given.switches.has('json'),
      }),
  },
];
