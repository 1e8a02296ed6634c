import type { Command } from './command.js';
import { ifPrimary, json, rate } from './disk-options.js';

/** Commands that compare or discard the copies of the guest's disks. */
export const diskCommands: readonly Command[] = [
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
