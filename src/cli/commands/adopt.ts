import { limits } from '../../common/limits.js';
import type { Command, ParsedArguments } from './command.js';
import { IMPORT_OPTIONS, IMPORT_SWITCHES } from './setup.js';

const RSH = {
  name: 'rsh',
  value: 'COMMAND',
  summary: 'Remote shell that reaches the other nodes (default: ssh)',
} as const;

const SWITCHES = [
  { name: 'dry-run', summary: 'Only check the nodes and show the steps' },
  { name: 'yes', summary: 'Do not ask for confirmation' },
  { name: 'json', summary: 'Print one JSON object' },
] as const;

function sessionOptions({ switches, options }: ParsedArguments) {
  return {
    dry_run: switches.has('dry-run'),
    yes: switches.has('yes'),
    json: switches.has('json'),
    rsh: options.get('rsh') ?? [],
  };
}

/** Commands that move a VM between libvirt and Kemari. */
export const adoptCommands: readonly Command[] = [
  {
    name: 'adopt',
    summary: 'Protect a VM that libvirt or VirtualDomain runs',
    description:
      'Take a VM over from libvirt, with one reboot of the guest. Run this on the node that runs the guest. The command checks every node, shows its steps and asks once. It imports the domain, copies the files, creates blank disks, undefines the domain and creates the resource. If the guest does not shut down or does not boot, libvirt gets the VM back. After an interruption, the same command continues.',
    kind: 'operator',
    arguments: [{ name: 'name', required: true, summary: 'libvirt domain or VirtualDomain resource' }],
    options: [
      ...IMPORT_OPTIONS,
      {
        name: 'disk-mode',
        value: 'MODE',
        summary: 'As the parameter disk_mode, for disks that the nodes cannot identify',
      },
      {
        name: 'timeout',
        value: 'SECONDS',
        summary: `Limit of each wait: for the shutdown, the boot and the start of the sync (default: ${limits.adopt_ms / 1000})`,
      },
      RSH,
    ],
    switches: [...SWITCHES, ...IMPORT_SWITCHES],
    examples: [
      ['kemari adopt vm1 --dry-run', 'Check the nodes and show the steps'],
      ['kemari adopt vm1 --bridge br0', 'Protect vm1, and move it from a NAT network to bridge br0'],
    ],
    codes: [
      [0, 'The VM is protected, or the dry run found no obstacle.'],
      [1, 'The command was refused or failed.'],
      [2, 'Kemari has the VM, but does not protect it yet.'],
    ],
    run: async (env, given) =>
      (await import('../adopt/adopt.js')).adopt(
        {
          ...sessionOptions(given),
          name: given.arguments[0] ?? '',
          disk_mode: given.options.get('disk-mode')?.at(-1),
          timeout: given.options.get('timeout')?.at(-1),
          bridge: given.options.get('bridge') ?? [],
          drop: given.options.get('drop') ?? [],
          qemu_commandline: given.switches.has('allow-qemu-commandline'),
          force: given.switches.has('force'),
          verbose: given.switches.has('verbose'),
        },
        env,
      ),
  },
  {
    name: 'release',
    summary: 'Return a VM to libvirt on this node',
    description:
      "Move the guest to this node, shut it down, delete the resource and start the guest under libvirt. A guest that does not shut down in time is forced off. The command shows its steps and the settings that change, and asks once. It refuses unless all nodes prove that this node has the newest disks, UEFI variables and TPM state. It removes Kemari's records of the VM, deletes no disk, and names the copies that are outdated. After an interruption, the same command continues.",
    kind: 'operator',
    arguments: [{ name: 'resource', required: true, summary: 'Resource to return' }],
    options: [
      {
        name: 'definition',
        value: 'FILE',
        summary: 'Domain XML for libvirt (default: the one that kemari adopt has saved)',
      },
      RSH,
    ],
    switches: SWITCHES,
    examples: [
      ['kemari release vm1', 'Run on the node whose libvirt gets the VM'],
      [
        'kemari release vm1 --definition /etc/kemari/vm1.xml',
        'Keep the present settings, such as the bridge',
      ],
    ],
    codes: [
      [0, 'libvirt has the VM, or the dry run found no obstacle.'],
      [1, 'The command was refused or failed.'],
    ],
    run: async (env, given) =>
      (await import('../adopt/release.js')).release(
        {
          ...sessionOptions(given),
          resource: given.arguments[0] ?? '',
          definition: given.options.get('definition')?.at(-1),
        },
        env,
      ),
  },
];
