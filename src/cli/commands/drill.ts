import { limits } from '../../common/limits.js';
import type { Command } from './command.js';

export const drillCommand: Command = {
  name: 'drill',
  summary: 'Test a failover of a protected VM',
  description:
    'Kill the engine and QEMU on the primary, so that the guest fails over. Report whether the guest kept running, its network gap, and the time until it was protected again. The drill refuses unless all affected VMs pass kemari status --check. It first compares the RAM of each guest that would fail over with its replica. If the failover fails, the guest loses unsaved data. The drill removes the failure records that it has caused.',
  kind: 'operator',
  arguments: [{ name: 'resource', required: true, summary: 'Resource to fail over' }],
  options: [
    { name: 'ping', value: 'ADDRESS', summary: 'Also measure the gap with ping, and require a reply' },
    {
      name: 'timeout',
      value: 'SECONDS',
      summary: `Limit of the wait for protection (default: ${limits.drill_ms / 1000})`,
    },
    { name: 'rsh', value: 'COMMAND', summary: 'Remote shell that reaches the other nodes (default: ssh)' },
  ],
  switches: [
    {
      name: 'fence',
      summary:
        "Fence the primary's node instead. Other services on that node lose unsaved data. Run this form on another node",
    },
    { name: 'yes', summary: 'Do not ask for confirmation' },
    { name: 'json', summary: 'Print one JSON object' },
  ],
  examples: [
    ['kemari drill vm1 --ping 192.0.2.10', 'Test a failover and the path from another node to the guest'],
    ['kemari drill vm1 --fence --yes --json', 'Also test the fence device, from a script'],
  ],
  codes: [
    [0, 'All guests kept running and are protected again.'],
    [1, 'The drill did not start, and nothing was changed.'],
    [2, 'A guest did not continue or does not answer, or the fencing failed.'],
    [3, 'An interrupt, an error or the timeout ended the drill after the fault.'],
  ],
  run: async (env, given) =>
    (await import('../drill/index.js')).drill(
      {
        resource: given.arguments[0] ?? '',
        fence: given.switches.has('fence'),
        yes: given.switches.has('yes'),
        json: given.switches.has('json'),
        ping: given.options.get('ping')?.at(-1),
        timeout: given.options.get('timeout')?.at(-1),
        rsh: given.options.get('rsh') ?? [],
      },
      env,
    ),
};
