import { expect, test } from 'vitest';
import { canTie, topologyObstacle } from '../../src/witness/topology.js';

const DEVICE = { 'quorum.device.net.host': 'third', 'quorum.device.net.algorithm': 'ffsplit' };
const SITE_HEURISTIC = { ...DEVICE, 'quorum.device.heuristics.exec_ping': '/bin/ping gateway' };
const cmap = (pairs: Readonly<Record<string, string>>) => new Map(Object.entries(pairs));

test('a witness supports exactly the topologies of the model', () => {
  const supported = (pairs: Readonly<Record<string, string>>) =>
    [1, 2, 3, 4, 5, 6, 7].filter((nodes) => !topologyObstacle(cmap(pairs), nodes));
  expect(supported({})).toEqual([3, 4, 5]);
  expect(supported(DEVICE)).toEqual([2, 3, 4, 5]);
  expect(supported(SITE_HEURISTIC)).toEqual([3, 5]);
  expect(supported({ ...DEVICE, 'quorum.device.heuristics.exec_kemari': '/bin/true' })).toEqual([2, 3, 4, 5]);
});

test.each([
  [{ ...DEVICE, 'quorum.device.net.algorithm': 'lms' }, 'algorithm lms'],
  [{ ...DEVICE, 'quorum.device.net.keep_active_partition_tie_breaker': 'off' }, 'keep_active_partition'],
  [{ 'nodelist.node.2.quorum_votes': '2' }, 'one vote each'],
  [{ 'quorum.last_man_standing': '1' }, 'last_man_standing'],
])('four nodes with %j are refused with the reason', (pairs, reason) => {
  expect(topologyObstacle(cmap(pairs), 4)?.reason).toContain(reason);
});

test('only a device with an even number of nodes has ties', () => {
  expect([2, 3, 4, 5].filter((nodes) => canTie(cmap(DEVICE), nodes))).toEqual([2, 4]);
  expect(canTie(cmap({}), 4)).toBe(false);
});
