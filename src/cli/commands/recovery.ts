import { outcomeCode, outcomeMeanings, type Outcome } from '../../fencing/outcome.js';
import type { Command } from './command.js';

/** Commands that recover from a failure. */
export const recoveryCommands: readonly Command[] = [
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
      (await import('../fence-peer.js')).fencePeer(
        { resource: given.arguments[0] ?? '', dry_run: given.switches.has('dry-run') },
        env,
      ),
  },
  {
    name: 'disarm',
    summary: 'Let this node continue without the witness and the peer',
    description:
      'Use this command if the witness and the other node of an armed pair have failed together, and neither will return. The guest then continues here once the other node is fenced. If that node had continued alone before it failed, everything that the guest did there is lost. A replica with a writable shared disk never resumes this way, because that disk may be newer than the replica. Use --cold-boot for such a guest.',
    kind: 'operator',
    arguments: [{ name: 'resource', required: true, summary: 'Resource that waits on this node' }],
    switches: [
      {
        name: 'force',
        summary:
          'Disarm even if the witness has granted the guest to the other node. What the guest did there is lost',
      },
      {
        name: 'cold-boot',
        summary:
          "Discard the replica, and boot the guest from this node's disks. The guest loses unsaved data",
      },
    ],
    examples: [
      ['kemari disarm vm1', 'Run on the surviving node'],
      ['kemari disarm vm1 --cold-boot', 'The same for a guest with a shared disk'],
    ],
    codes: [
      [0, 'This node does not need the witness.'],
      [1, 'The command was refused or failed.'],
    ],
    run: async (env, given) =>
      (await import('../disarm.js')).disarm(
        {
          resource: given.arguments[0] ?? '',
          force: given.switches.has('force'),
          cold_boot: given.switches.has('cold-boot'),
        },
        env,
      ),
  },
  {
    name: 'force-boot',
    summary: "Boot the guest from this node's disks",
    description:
      "Declare this node's disks the newest, so that Pacemaker boots the guest here. Use it if a node is lost, or if the nodes have different data at the first start. Every absent node must be fenced or confirmed off. The guest loses the writes that only other nodes have, so run --dry-run first. After a choice at the first start, the initial sync overwrites the other nodes' disks. A returning node that may have newer writes keeps its disks until you run kemari invalidate there.",
    kind: 'operator',
    arguments: [{ name: 'resource', required: true, summary: 'Resource whose guest runs on no node' }],
    switches: [
      { name: 'dry-run', summary: 'Show what may be lost, and change nothing' },
      { name: 'json', summary: 'Print one JSON object' },
    ],
    examples: [['kemari force-boot vm1', 'Run on the surviving node after pcs quorum unblock']],
    codes: [
      [0, 'This node is chosen, or would be with --dry-run.'],
      [1, 'The command was refused or failed.'],
    ],
    run: async (env, given) =>
      (await import('../force-boot.js')).forceBootCommand(
        {
          resource: given.arguments[0] ?? '',
          dry_run: given.switches.has('dry-run'),
          json: given.switches.has('json'),
        },
        env,
      ),
  },
];
