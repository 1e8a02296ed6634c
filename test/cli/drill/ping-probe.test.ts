import { expect, test } from 'vitest';
import { pingNodes, PingProbe } from '../../../src/cli/drill/ping-probe.js';
import type { RelayState } from '../../../src/cli/drill/protocol.js';
import { AgentError } from '../../../src/common/error.js';

test.each<[local: string, fence: boolean, online: string, has_macvtap: boolean, expected: string]>([
  ['n1', false, 'n1 n2 n3', false, 'n1 n3'],
  ['n3', false, 'n1 n2 n3', false, 'n3 n1'],
  ['n2', false, 'n3 n2 n1', false, 'n1 n3 n2'],
  ['n2', true, 'n1 n2 n3', false, 'n3 n2'],
  ['n2', true, 'n1 n2', false, 'n2'],
  ['n2', true, 'n1 n2 n3', true, 'n3'],
  ['n2', true, 'n1 n2', true, ''],
])(
  'from n1 to n2, run on %s, fence %s, online %s, macvtap %s: tries "%s"',
  (local, fence, online, has_macvtap, expected) => {
    const vms = [{ resource: 'vm1', loses: 'primary', survivor: 'n2' } as const];
    const plan = {
      resource: 'vm1',
      fence,
      target: 'n1',
      vms,
      other_resources: [],
      online_nodes: online.split(' '),
    };
    expect(pingNodes(plan, local, has_macvtap).join(' ')).toBe(expected);
  },
);

/** n1 has no login, n2 gets replies, and n3 has no route. */
function start(nodes: readonly string[], has_macvtap = false): Promise<PingProbe> {
  let replies = 0;
  const relayOn = (node: string) => ({
    request: (): Promise<RelayState> => {
      if (node === 'n1') return Promise.reject(new AgentError('unavailable', 'ssh failed'));
      replies += 1;
      return Promise.resolve({
        ok: {},
        ping: { replies, longest_gap_ms: 7, failure: node === 'n3' ? 'no route' : null },
      });
    },
  });
  return PingProbe.start(
    { address: '192.0.2.10', nodes, has_macvtap },
    relayOn,
    new AbortController().signal,
  );
}

test('the first node that gets a reply pings', async () => {
  const probe = await start(['n1', 'n3', 'n2']);
  expect([probe.node, await probe.awaitReply(60_000)]).toEqual(['n2', 7]);
});

test('the refusal names the cause on each node, or macvtap', async () => {
  await expect(start(['n1', 'n3'])).rejects.toThrow(
    'failed to ping 192.0.2.10 (ssh failed; ping failed on n3: no route): correct that, or omit --ping',
  );
  await expect(start([], true)).rejects.toThrow('cannot reach a guest on macvtap; omit --ping');
});
