import type { Environment } from '../common/paths.js';
import { outcomeCode, outcomeMeanings, type Outcome } from '../fencing/outcome.js';

/** A command of `kemari`. Each command loads its code only when it runs. */
export interface Command {
  readonly name: string;
  readonly summary: string;
  /** Replaces the summary in the command's own help and in the man page. */
  readonly description?: string;
  /** An OCF action reads the environment, yargs parses an operator command, and the help omits internal commands. */
  readonly kind: 'action' | 'operator' | 'internal';
  readonly arguments?: readonly {
    readonly name: string;
    readonly required: boolean;
    readonly summary: string;
  }[];
  readonly switches?: readonly { readonly name: string; readonly summary: string }[];
  /** Options that take a value. Each may be repeated. */
  readonly options?: readonly { readonly name: string; readonly value: string; readonly summary: string }[];
  readonly examples?: readonly (readonly [command: string, meaning: string])[];
  /** Exit codes that replace OCF's. Any error of such a command exits with 1. */
  readonly codes?: readonly (readonly [code: number, meaning: string])[];
  run(env: Environment, given: ParsedArguments): Promise<number>;
}

export interface ParsedArguments {
  readonly arguments: readonly string[];
  readonly switches: ReadonlySet<string>;
  readonly options: ReadonlyMap<string, readonly string[]>;
}

export const commands: readonly Command[] = [
  {
    name: 'monitor',
    summary: 'Report the state of the resource on this node (OCF action)',
    kind: 'action',
    run: async (env) => {
      const [{ monitor }, fallback, deep] = await Promise.all([
        import('../actions/monitor/index.js'),
        import('../actions/monitor/fallback.js'),
        import('../actions/monitor/deep.js'),
      ]);
      return await monitor(env, { ...fallback, ...deep });
    },
  },
  {
    name: 'start',
    summary: 'Start the resource as a secondary (OCF action)',
    kind: 'action',
    run: async (env) => (await import('../actions/start.js')).start(env),
  },
  {
    name: 'stop',
    summary: 'Stop all processes of the resource on this node (OCF action)',
    kind: 'action',
    run: async (env) => (await import('../actions/stop.js')).stop(env),
  },
  {
    name: 'promote',
    summary: 'Run the guest on this node (OCF action)',
    kind: 'action',
    run: async (env) => (await import('../actions/promote.js')).promote(env),
  },
  {
    name: 'demote',
    summary: 'Pause the guest for a switchover, or shut it down (OCF action)',
    kind: 'action',
    run: async (env) => (await import('../actions/demote.js')).demote(env),
  },
  {
    name: 'reload-agent',
    summary: 'Apply reloadable parameters without stopping the guest (OCF action)',
    kind: 'action',
    run: async (env) => (await import('../actions/reload-agent.js')).reloadAgent(env),
  },
  {
    name: 'notify',
    summary: 'Log a clone notification; always succeeds (OCF action)',
    kind: 'action',
    run: async (env) => (await import('../actions/notify.js')).notify(env),
  },
  {
    name: 'meta-data',
    summary: "Print the agent's metadata (OCF action)",
    kind: 'action',
    run: async () => (await import('../actions/meta-data.js')).metaData(),
  },
  {
    name: 'validate-all',
    summary: 'Validate the parameters; with OCF_CHECK_LEVEL=10, also this host (OCF action)',
    kind: 'action',
    run: async (env) => (await import('../actions/validate-all.js')).validateAll(env),
  },
  {
    name: 'supervise',
    summary: 'Run the supervisor of a resource',
    kind: 'internal',
    run: async (env, given) =>
      (await import('../supervisor/run.js')).supervise(given.arguments[0] ?? '', env),
  },
  {
    name: 'read-state',
    summary: 'Print state.json of a resource',
    kind: 'internal',
    run: async (env, given) =>
      (await import('../actions/offline/state-command.js')).readStateCommand(given.arguments[0] ?? '', env),
  },
  {
    name: 'settle-state',
    summary: 'Write state.json of a resource before its engine stops',
    kind: 'internal',
    run: async (env, given) =>
      (await import('../actions/offline/state-command.js')).settleStateCommand(given.arguments[0] ?? '', env),
  },
  {
    name: 'tell-disk',
    summary: 'Publish the persistent state of a stopped resource',
    kind: 'internal',
    run: async (env) => (await import('../actions/offline/background-publisher.js')).publishStateCommand(env),
  },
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
    name: 'keygen',
    summary: 'Generate the key that authenticates the nodes',
    kind: 'operator',
    arguments: [{ name: 'file', required: false, summary: 'Key file (default: /etc/kemari/sync.key)' }],
    switches: [
      { name: 'force', summary: 'Overwrite an existing key' },
      { name: 'json', summary: 'Print one JSON object' },
    ],
    examples: [['kemari keygen', 'Run once, then copy the key to the other nodes']],
    run: async (_env, given) =>
      (await import('./keygen.js')).keygen({
        file: given.arguments[0],
        force: given.switches.has('force'),
        json: given.switches.has('json'),
      }),
  },
  {
    name: 'check-config',
    summary: 'Check a domain XML file',
    description:
      'Check a domain XML file and show the VM as this host would run it. Adapted settings are listed as notices. If a setting is refused, all problems are listed by line and the exit code is 2.',
    kind: 'operator',
    arguments: [{ name: 'file', required: true, summary: 'libvirt domain XML' }],
    switches: [
      {
        name: 'allow-qemu-commandline',
        summary: 'Accept <qemu:commandline>, as allow_qemu_commandline=true does',
      },
      { name: 'json', summary: 'Print one JSON object' },
    ],
    examples: [['kemari check-config /etc/kemari/vm1.xml', 'Check the file before creating the resource']],
    run: async (_env, given) =>
      (await import('./check-config.js')).checkConfig({
        file: given.arguments[0] ?? '',
        json: given.switches.has('json'),
        allowed: { qemu_commandline: given.switches.has('allow-qemu-commandline') },
      }),
  },
  {
    name: 'import',
    summary: 'Import a libvirt domain',
    description:
      'Copy a libvirt domain and pin the settings that depend on the host: machine type, CPU model, firmware, emulator, networks and storage volumes. A missing UUID or MAC address is generated. If problems remain, the file is still written and the exit code is 2.',
    kind: 'operator',
    arguments: [
      { name: 'file', required: true, summary: 'Output of virsh dumpxml' },
      { name: 'output', required: false, summary: 'File to write (default: /etc/kemari/NAME.xml)' },
    ],
    options: [
      {
        name: 'bridge',
        value: '[OLD=]NAME',
        summary:
          'Connect interfaces that have no bridge to bridge NAME. With OLD, connect only those on that network, bridge or device. Repeatable.',
      },
      {
        name: 'drop',
        value: 'KIND[,KIND]',
        summary: 'Remove a refused feature, such as tpm or hostdev. Each refusal names its kind. Repeatable.',
      },
    ],
    switches: [
      {
        name: 'allow-qemu-commandline',
        summary: 'Accept <qemu:commandline>, as allow_qemu_commandline=true does',
      },
      { name: 'force', summary: 'Overwrite an existing file' },
    ],
    examples: [
      ['kemari import /etc/libvirt/qemu/db.xml', 'Write /etc/kemari/db.xml and print the next steps'],
      ['kemari import db.xml --bridge br0 --drop tpm', 'Move the guest to bridge br0 and remove its TPM'],
    ],
    run: async (_env, given) =>
      (await import('./import-domain.js')).importDomain({
        file: given.arguments[0] ?? '',
        output: given.arguments[1],
        bridge: given.options.get('bridge') ?? [],
        drop: given.options.get('drop') ?? [],
        force: given.switches.has('force'),
        allowed: { qemu_commandline: given.switches.has('allow-qemu-commandline') },
      }),
  },
  {
    name: 'status',
    summary: 'Show the resources on this node',
    kind: 'operator',
    arguments: [{ name: 'resource', required: false, summary: 'Show only this resource' }],
    switches: [{ name: 'json', summary: 'Print one JSON object' }],
    examples: [
      ['kemari status', 'Show all resources'],
      ['kemari status vm1 --json', 'Show one resource as JSON'],
    ],
    run: async (env, given) =>
      (await import('./status.js')).status(
        { resource: given.arguments[0], json: given.switches.has('json') },
        env,
      ),
  },
  {
    name: 'doctor',
    summary: 'Check the cluster configuration for risks',
    kind: 'operator',
    switches: [{ name: 'json', summary: 'Print the findings as one JSON array' }],
    examples: [['kemari doctor', 'Run after setup and after each change to the cluster']],
    codes: [
      [0, 'No problems were found.'],
      [1, 'A check found a problem, or the cluster did not respond.'],
    ],
    run: async (_env, given) => (await import('./doctor.js')).doctor({ json: given.switches.has('json') }),
  },
  {
    name: 'fence-peer',
    summary: 'Wait until the peer is fenced or outdated',
    description:
      "Wait until a frozen guest may run without its peer. The exit codes are those of DRBD's fence-peer handlers.",
    kind: 'operator',
    arguments: [{ name: 'resource', required: true, summary: 'Resource whose guest runs on this node' }],
    switches: [{ name: 'dry-run', summary: 'Show the state and the next step without waiting' }],
    examples: [['kemari fence-peer vm1 --dry-run', 'Explain why the guest is still frozen']],
    codes: [
      [outcomeCode.idle, 'No guest runs here, the supervisor did not respond, or invalid usage.'],
      ...(Object.keys(outcomeCode) as Outcome[])
        .filter((outcome) => outcome !== 'idle')
        .map((outcome) => [outcomeCode[outcome], outcomeMeanings[outcome]] as const),
    ],
    run: async (env, given) =>
      (await import('./fence-peer.js')).fencePeer(
        { resource: given.arguments[0] ?? '', dry_run: given.switches.has('dry-run') },
        env,
      ),
  },
];
