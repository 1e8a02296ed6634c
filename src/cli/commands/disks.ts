import type { Command } from './command.js';

const rate = {
  name: 'rate',
  value: 'MIB',
  summary: 'Read at most this many MiB/s (default: no limit)',
} as const;
const ifPrimary = {
  name: 'if-primary',
  summary: 'Do nothing, and exit with 0, if another node runs the guest',
} as const;
const json = { name: 'json', summary: 'Print one JSON object' } as const;

/** Commands that copy, compare or discard the guest's disks. */
export const diskCommands: readonly Command[] = [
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
    switches: [
      { name: 'force', summary: 'Accept the backup of a VM with another UUID. The data of this VM is lost' },
      json,
    ],
    examples: [['kemari restore vm1 /backup/vm1-monday', 'Run after pcs resource disable vm1-clone --wait']],
    codes: [
      [0, 'The disks are restored.'],
      [1, 'The restore was refused or failed.'],
    ],
    run: async (env, given) =>
      (await import('../backup.js')).restoreCommand(
        {
          resource: given.arguments[0] ?? '',
          directory: given.arguments[1] ?? '',
          force: given.switches.has('force'),
          json: given.switches.has('json'),
        },
        env,
      ),
  },
  {
    name: 'verify',
    summary: 'Compare both copies of the replicated disks or of RAM',
    description:
      'Compare both copies of each replicated disk while the guest runs and is protected. Run this on the node that runs the guest. It fetches digests from the other node with ssh, and changes nothing. With --memory, it compares RAM over the sync link instead, and repairs each differing page of the replica.',
    kind: 'operator',
    arguments: [{ name: 'resource', required: true, summary: 'Resource whose guest runs on this node' }],
    options: [
      rate,
      {
        name: 'rsh',
        value: 'COMMAND',
        summary: 'Remote shell and its options, separated by spaces (default: ssh)',
      },
    ],
    switches: [
      { name: 'memory', summary: "Compare the replica's RAM with the guest's" },
      { name: 'clear', summary: "Only clear this node's reports of differing RAM and of read errors" },
      ifPrimary,
      json,
    ],
    examples: [
      ['kemari verify vm1 --rate 100', 'Read each copy at 100 MiB/s'],
      ['kemari verify vm1 --memory', 'Compare all RAM now'],
    ],
    codes: [
      [0, 'The copies are equal, or --if-primary has skipped the comparison.'],
      [1, 'The comparison was refused or failed.'],
      [2, 'The copies differ.'],
    ],
    run: async (env, given) =>
      (await import('../verify.js')).verifyCommand(
        {
          resource: given.arguments[0] ?? '',
          rate: given.options.get('rate') ?? [],
          rsh: given.options.get('rsh') ?? [],
          if_primary: given.switches.has('if-primary'),
          memory: given.switches.has('memory'),
          clear: given.switches.has('clear'),
          json: given.switches.has('json'),
        },
        env,
      ),
  },
  {
    name: 'invalidate',
    summary: "Discard this node's copy of the replicated disks",
    description:
      "Discard this node's copy of the replicated disks, so that it receives a full copy from the other node. Data that only this copy has is lost. The resource must be stopped on this node, unless the node has refused to overwrite unknown data. In that case the command discards only that data. The command refuses to discard the only copy.",
    kind: 'operator',
    arguments: [{ name: 'resource', required: true, summary: 'Resource whose local copy to discard' }],
    switches: [
      {
        name: 'force',
        summary:
          'Continue although the guest does not run on another node. The other copy may be older, and the newer writes are then lost',
      },
      json,
    ],
    examples: [['kemari invalidate vm1', 'Run after pcs resource ban vm1-clone NODE --wait']],
    codes: [
      [0, 'The copy is discarded.'],
      [1, 'The command was refused or failed.'],
    ],
    run: async (env, given) =>
      (await import('../invalidate.js')).invalidateCommand(
        {
          resource: given.arguments[0] ?? '',
          force: given.switches.has('force'),
          json: given.switches.has('json'),
        },
        env,
      ),
  },
];
