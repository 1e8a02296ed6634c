import type { Command } from './command.js';
import { json } from './disk-options.js';

/** Commands that read a backup into the disks of a VM. */
export const restoreCommands: readonly Command[] = [
  {
    name: 'restore',
    summary: 'Overwrite the disks of a stopped VM with a backup',
    description:
      'Overwrite the writable disks, the UEFI variables and the TPM state of a stopped VM with a backup. All writes since that backup are lost. The command first verifies the checksums, also of the earlier backups that an incremental backup needs. The guest next boots on this node, and the other node receives a full copy of each replicated disk. The domain XML stays unchanged.',
    kind: 'operator',
    arguments: [
      { name: 'resource', required: true, summary: 'Resource that is stopped on all nodes' },
      { name: 'directory', required: true, summary: 'Directory written by kemari backup' },
    ],
    options: [
      {
        name: 'disk',
        value: 'NAME',
        summary:
          'Restore only this disk, such as vda, nvram or tpm. May be repeated. Run the command on the node that ran the guest last',
      },
    ],
    switches: [
      { name: 'force', summary: 'Accept the backup of a VM with another UUID. The data of this VM is lost' },
      json,
    ],
    examples: [
      ['kemari restore vm1 /backup/vm1-monday', 'Run after pcs resource disable vm1-clone --wait'],
      ['kemari restore vm1 /backup/vm1-monday --disk vda', 'Keep the current data of all other disks'],
    ],
    codes: [
      [0, 'The disks are restored.'],
      [1, 'The restore was refused or failed.'],
    ],
    run: async (env, given) =>
      (await import('../restore.js')).restoreCommand(
        {
          resource: given.arguments[0] ?? '',
          directory: given.arguments[1] ?? '',
          selected: given.options.get('disk') ?? [],
          force: given.switches.has('force'),
          json: given.switches.has('json'),
        },
        env,
      ),
  },
  {
    name: 'try-backup',
    summary: 'Boot a backup as an isolated trial VM',
    description:
      'Verify a backup, copy its disks, and boot them as a trial VM on this host. The trial VM has its own UUID and MAC addresses, and no network. The original VM keeps running. The command connects the terminal to the serial console. Ctrl-] or a power-off of the guest removes the trial VM, and all changes to its disks are lost.',
    kind: 'operator',
    arguments: [{ name: 'directory', required: true, summary: 'Directory written by kemari backup' }],
    options: [
      {
        name: 'storage',
        value: 'DIRECTORY',
        summary: "Where to keep the trial VM's disks; the default is /var/tmp",
      },
    ],
    switches: [
      {
        name: 'keep-macs',
        summary: "Use the original's MAC addresses, for a guest whose network configuration needs them",
      },
    ],
    examples: [['kemari try-backup /backup/vm1-monday', 'Check that the backup boots, and look into it']],
    codes: [
      [0, 'The trial VM has run, and is removed.'],
      [1, 'The trial VM was refused or has failed.'],
    ],
    run: async (env, given) =>
      (await import('../try-backup.js')).tryBackupCommand(
        {
          directory: given.arguments[0] ?? '',
          storage: given.options.get('storage')?.at(-1) ?? '/var/tmp',
          keep_macs: given.switches.has('keep-macs'),
        },
        env,
      ),
  },
];
