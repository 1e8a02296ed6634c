import { FAULTS } from '../../selftest/checks.js';
import type { Command } from './command.js';

/** `kemari adopt` takes these too. */
export const IMPORT_OPTIONS = [
  {
    name: 'bridge',
    value: '[OLD=]NAME',
    summary:
      'Connect interfaces that have no bridge to bridge NAME. With OLD, connect only those on that network, bridge or device. Repeatable.',
  },
  {
    name: 'drop',
    value: 'KIND[,KIND]',
    summary:
      'Remove a feature, such as hostdev or tpm. Each refusal names its kind. A guest without its TPM loses the keys that are stored there. Repeatable.',
  },
] as const;

export const IMPORT_SWITCHES = [
  {
    name: 'allow-qemu-commandline',
    summary: 'Accept <qemu:commandline>, as allow_qemu_commandline=true does',
  },
  { name: 'force', summary: 'Overwrite an existing file. Your edits of that file are lost' },
  { name: 'verbose', summary: 'Also list the minor notices' },
] as const;

/** Commands that prepare a host or a VM. */
export const setupCommands: readonly Command[] = [
  {
    name: 'keygen',
    summary: 'Generate the key that authenticates the nodes',
    kind: 'operator',
    arguments: [
      { name: 'file', required: false, summary: 'Key file (default: /etc/kemari/sync.key or witness.key)' },
    ],
    switches: [
      { name: 'witness', summary: 'Generate the witness key instead of the sync key' },
      { name: 'force', summary: 'Overwrite an existing key. The old key is lost' },
      { name: 'json', summary: 'Print one JSON object' },
    ],
    examples: [
      ['kemari keygen', 'Run once, then copy the key to the other nodes'],
      ['kemari keygen --witness', 'Run once, then copy the key to the other nodes and the witness'],
    ],
    run: async (_env, given) =>
      (await import('../keygen.js')).keygen({
        file: given.arguments[0],
        witness: given.switches.has('witness'),
        force: given.switches.has('force'),
        json: given.switches.has('json'),
      }),
  },
  {
    name: 'witness',
    summary: 'Run a witness on a third machine',
    description:
      'Run a witness in the foreground, until SIGTERM or SIGINT. With its grant, a guest continues without waiting for the fencing. The witness logs to standard error and stores nothing on disk. The exit code is 1 if the address or port is unavailable, 3 for invalid usage, and 5 if a key is missing, invalid or not private.',
    kind: 'operator',
    options: [
      { name: 'listen', value: 'ADDRESS', summary: 'Listen only on this IP address (default: all)' },
      { name: 'port', value: 'PORT', summary: 'UDP port (default: 7899)' },
      {
        name: 'key',
        value: 'FILE',
        summary:
          'Key of one cluster (default: /etc/kemari/witness.key and /etc/kemari/witness.d/*.key). Repeatable.',
      },
    ],
    examples: [['kemari witness', 'Serve all clusters whose keys are in /etc/kemari']],
    run: async (_env, given) =>
      (await import('../witness.js')).witness({
        listen: given.options.get('listen')?.at(-1),
        port: given.options.get('port')?.at(-1),
        keys: given.options.get('key') ?? [],
      }),
  },
  {
    name: 'check-config',
    summary: 'Check a domain XML file',
    description:
      'Check a domain XML file and show the VM as this host would run it. Adapted settings are listed as notices. If a setting is refused, all problems are listed by line and the exit code is 2.',
    kind: 'operator',
    arguments: [{ name: 'file', required: true, summary: 'libvirt domain XML, or - for standard input' }],
    switches: [
      {
        name: 'allow-qemu-commandline',
        summary: 'Accept <qemu:commandline>, as allow_qemu_commandline=true does',
      },
      { name: 'json', summary: 'Print one JSON object' },
    ],
    examples: [['kemari check-config /etc/kemari/vm1.xml', 'Check the file before creating the resource']],
    run: async (_env, given) =>
      (await import('../check-config.js')).checkConfig({
        file: given.arguments[0] ?? '',
        json: given.switches.has('json'),
        allowed: { qemu_commandline: given.switches.has('allow-qemu-commandline') },
      }),
  },
  {
    name: 'selftest',
    summary: "Test this host's kernel, QEMU and accelerator",
    description:
      "Run a primary and a secondary with a small test guest, and check the checkpoints, output commit, failover and each assumption about QEMU. The test needs no cluster, takes under a minute, and is safe beside running VMs. With a file, it uses that domain's QEMU, machine type, CPU model and devices, but none of its disks or networks.",
    kind: 'operator',
    arguments: [{ name: 'file', required: false, summary: 'libvirt domain XML' }],
    options: [
      { name: 'tracker', value: 'NAME', summary: 'Use this value of the parameter tracker (default: auto)' },
      {
        name: 'inject',
        value: 'FAULT',
        summary: `Prove that the test detects a fault: ${FAULTS.join(', ')}`,
      },
    ],
    switches: [
      {
        name: 'pause',
        summary:
          "Also measure the pause with the VM's memory size and scattered writes; needs that memory twice",
      },
      { name: 'json', summary: 'Print one JSON object, for a bug report' },
    ],
    examples: [
      ['kemari selftest', 'Run on each node, and again after an update of QEMU or the kernel'],
      ['kemari selftest /etc/kemari/vm1.xml', 'Test the hardware of one VM'],
      ['kemari selftest --pause /etc/kemari/vm1.xml', 'Measure the pause of a guest of that size'],
    ],
    codes: [
      [0, 'Every check that applies to this host has passed.'],
      [1, 'A check has failed, or the test could not run.'],
    ],
    run: async (env, given) =>
      (await import('../selftest.js')).selftest(
        {
          file: given.arguments[0],
          tracker: given.options.get('tracker')?.at(-1),
          inject: given.options.get('inject')?.at(-1),
          pause: given.switches.has('pause'),
          json: given.switches.has('json'),
        },
        env,
      ),
  },
  {
    name: 'import',
    summary: 'Import a libvirt domain',
    description:
      'Copy a libvirt domain and pin the settings that depend on the host: machine type, CPU model, firmware, emulator, networks and storage volumes. A missing UUID or MAC address is generated, and missing PCI addresses are assigned as libvirt does. If problems remain, the file is still written and the exit code is 2.',
    kind: 'operator',
    arguments: [
      { name: 'file', required: true, summary: 'Output of virsh dumpxml, or - for standard input' },
      { name: 'output', required: false, summary: 'File to write (default: /etc/kemari/NAME.xml)' },
    ],
    options: IMPORT_OPTIONS,
    switches: IMPORT_SWITCHES,
    examples: [
      ['kemari import /etc/libvirt/qemu/db.xml', 'Write /etc/kemari/db.xml and print the next steps'],
      ['virsh dumpxml --inactive --security-info db | kemari import -', 'Read the domain from a pipe'],
      ['kemari import db.xml --bridge br0 --drop tpm', 'Move the guest to bridge br0 and remove its TPM'],
    ],
    run: async (_env, given) =>
      (await import('../import-domain.js')).importDomain({
        file: given.arguments[0] ?? '',
        output: given.arguments[1],
        bridge: given.options.get('bridge') ?? [],
        drop: given.options.get('drop') ?? [],
        force: given.switches.has('force'),
        verbose: given.switches.has('verbose'),
        allowed: { qemu_commandline: given.switches.has('allow-qemu-commandline') },
      }),
  },
  {
    name: 'tune',
    summary: 'Predict and shorten the gap after a node failure',
    description:
      "Show how long the clients of each VM wait after the loss of either node, and list the changes that shorten this gap: a witness, Corosync's timers, the timeout of the quorum device, cluster properties and a meta attribute. Changes that are unsafe for this cluster are refused.",
    kind: 'operator',
    options: [
      { name: 'token', value: 'MS', summary: "Corosync's token timeout, from 300 to 60000 (default: 1000)" },
    ],
    switches: [
      { name: 'apply', summary: 'Make the changes on the running cluster, and print how to undo them' },
      {
        name: 'failover-journal',
        summary:
          'Also let guests with shared disks resume before the fencing ends. Confirmed writes are lost if the new primary is destroyed before it has merged its journal',
      },
      { name: 'json', summary: 'Print one JSON object' },
    ],
    examples: [
      ['kemari tune', 'Show the gaps and the changes'],
      ['kemari tune --apply', 'Run once, on any node'],
    ],
    codes: [
      [0, 'The changes were listed or made.'],
      [1, 'A change failed or was skipped, or the command was refused.'],
    ],
    run: async (_env, given) =>
      (await import('../tune.js')).tune({
        apply: given.switches.has('apply'),
        json: given.switches.has('json'),
        failover_journal: given.switches.has('failover-journal'),
        token: given.options.get('token')?.at(-1),
      }),
  },
  {
    name: 'export-tpm',
    summary: 'Return the TPM state of a stopped VM to libvirt',
    description:
      "Write the TPM state of a stopped VM to libvirt's state directory, so that libvirt can run the guest again. Run this on the node that ran the guest last. The command keeps libvirt's earlier state under another name, and leaves Kemari's state unchanged.",
    kind: 'operator',
    arguments: [{ name: 'resource', required: true, summary: 'Resource that is stopped on all nodes' }],
    examples: [['kemari export-tpm vm1', 'Run after pcs resource disable vm1-clone --wait']],
    codes: [
      [0, 'The state is exported.'],
      [1, 'The command was refused or failed.'],
    ],
    run: async (env, given) =>
      (await import('../export-tpm.js')).exportTpmCommand(given.arguments[0] ?? '', env),
  },
  {
    name: 'setup-virsh',
    summary: 'Let virsh and virt-manager connect to Kemari',
    description:
      'Add the URI alias "kemari" to /etc/libvirt/libvirt.conf. Other settings stay as they are. Connections over SSH need no alias.',
    kind: 'operator',
    examples: [['kemari setup-virsh', 'Run once on each node, then use: virsh -c kemari list']],
    run: async () => (await import('../setup-virsh.js')).setUpVirsh(),
  },
];
