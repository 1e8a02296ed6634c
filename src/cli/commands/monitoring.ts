import type { Command } from './command.js';

/** Commands that report on the VMs and the cluster. */
export const monitoringCommands: readonly Command[] = [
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
      (await import('../status.js')).status(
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
    run: async (_env, given) => (await import('../doctor.js')).doctor({ json: given.switches.has('json') }),
  },
];
