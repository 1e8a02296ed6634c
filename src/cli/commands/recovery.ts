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
];
