import type { Command } from './command.js';

/** Commands that report on the VMs and the cluster. */
export const monitoringCommands: readonly Command[] = [
  {
    name: 'status',
    summary: 'Show whether each VM is protected',
    description:
      'Show for each VM whether it is protected, since when, why not, and the next step. Details of the instances on this node follow. The exit code is 7 if no instance runs on this node.',
    kind: 'operator',
    arguments: [{ name: 'resource', required: false, summary: 'Show only this resource' }],
    options: [{ name: 'timeout', value: 'SECONDS', summary: 'Limit of --wait (default: none)' }],
    switches: [
      {
        name: 'check',
        summary:
          'Exit with 0 if all enabled VMs are protected, have no hazard and can use their witness, otherwise with 1',
      },
      { name: 'verbose', summary: 'Also show the counters and the internal state of the local instances' },
      { name: 'wait', summary: 'Wait until all enabled VMs are protected, with progress on stderr' },
      {
        name: 'json',
        summary: 'Print a JSON array of the local instances, or one object for a named resource',
      },
      { name: 'all', summary: 'With --json, also list the VMs without an instance on this node' },
    ],
    examples: [
      ['kemari status', 'Show all resources'],
      ['kemari status vm1 --json', 'Show one resource as JSON'],
      [
        'kemari status --wait --timeout 600',
        'Wait for protection before taking the next node out of service',
      ],
    ],
    run: async (env, given) =>
      (await import('../status.js')).status(
        {
          resource: given.arguments[0],
          json: given.switches.has('json'),
          all: given.switches.has('all'),
          verbose: given.switches.has('verbose'),
          check: given.switches.has('check'),
          wait: given.switches.has('wait'),
          timeout: given.options.get('timeout')?.at(-1),
        },
        env,
      ),
  },
  {
    name: 'history',
    summary: 'List failovers, cold boots and other events',
    description:
      'List the failovers, moves, cold boots, periods without protection, backups and restores, the oldest first. Every online node shows the same events. The record of a VM keeps the last 50 events of each kind.',
    kind: 'operator',
    arguments: [{ name: 'resource', required: false, summary: 'Show only this resource' }],
    options: [
      {
        name: 'since',
        value: 'TIME',
        summary: 'Omit earlier events: a duration such as 12h, or a local time',
      },
    ],
    switches: [{ name: 'json', summary: 'Print the events as one JSON array' }],
    examples: [
      ['kemari history --since 24h', 'Show the last day of all VMs'],
      ['kemari history vm1 --since 2027-01-31 --json', 'Show one VM as JSON'],
    ],
    run: async (env, given) =>
      (await import('../history.js')).history(
        {
          resource: given.arguments[0],
          since: given.options.get('since')?.at(-1),
          json: given.switches.has('json'),
        },
        env,
      ),
  },
  {
    name: 'top',
    summary: 'Show live graphs of the replication',
    description:
      'Show the protection of each VM. For the guests on this node, also show graphs of the checkpoint pause, the output delay, the checkpoint rate, the dirty pages and the use of the sync link. The arrow keys scroll, and q quits.',
    kind: 'operator',
    arguments: [{ name: 'resource', required: false, summary: 'Show only this resource' }],
    examples: [['kemari top', 'Watch all VMs']],
    run: async (env, given) => (await import('../top.js')).top(given.arguments[0], env),
  },
  {
    name: 'metrics',
    summary: 'Print or serve Prometheus metrics',
    kind: 'operator',
    options: [
      { name: 'output', value: 'FILE', summary: 'Replace FILE atomically, for the textfile collector' },
      {
        name: 'listen',
        value: '[ADDRESS:]PORT',
        summary: 'Serve /metrics over HTTP (default address: 127.0.0.1)',
      },
    ],
    examples: [
      [
        'kemari metrics --output /var/lib/prometheus/node-exporter/kemari.prom',
        'Update the file of the textfile collector',
      ],
      ['kemari metrics --listen 9790', 'Serve the metrics on loopback until interrupted'],
    ],
    run: async (env, given) =>
      (await import('../metrics.js')).metrics(
        { listen: given.options.get('listen')?.at(-1), output: given.options.get('output')?.at(-1) },
        env,
      ),
  },
  {
    name: 'doctor',
    summary: 'Check the cluster and this host for risks',
    kind: 'operator',
    switches: [{ name: 'json', summary: 'Print the findings as one JSON array' }],
    examples: [['kemari doctor', 'Run on each node after setup and after each change to the cluster']],
    codes: [
      [0, 'No problems were found.'],
      [1, 'A check found a problem, or the cluster did not respond.'],
    ],
    run: async (env, given) =>
      (await import('../doctor.js')).doctor({ json: given.switches.has('json') }, env),
  },
];
