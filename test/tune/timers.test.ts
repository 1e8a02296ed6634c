import { expect, test } from 'vitest';
import { planTimers } from '../../src/tune/timers.js';
import { evidenceOf, type Cluster } from './cluster.js';

/** The options of the pcs commands. */
function optionsOf(cluster: Cluster, token_ms: number | undefined, which: 'commands' | 'undo'): string {
  const words = planTimers(evidenceOf(cluster), token_ms).changes.flatMap((change) => change[which].flat());
  return words.filter((word) => word.includes('=')).join(' ');
}

const SHORT_CONSENSUS = { 'totem.token': '2000', 'totem.consensus': '150' };

test.for<[string, Cluster, number | undefined, string, string]>([
  ['two nodes and a quorum device', {}, undefined, 'token=1000 timeout=1750', 'token= timeout='],
  ['a short token', {}, 300, 'token=300 timeout=1250', 'token= timeout='],
  ['two nodes alone', { qdevice: false }, undefined, 'token=1000', 'token='],
  ['three nodes', { nodes: 3 }, 300, 'token=300 token_coefficient=0', 'token= token_coefficient='],
  ['a large cluster', { nodes: 8 }, undefined, 'token=1000', 'token='],
  [
    'a short consensus on two nodes',
    { qdevice: false, cmap: SHORT_CONSENSUS },
    undefined,
    'token=1000',
    'token=2000',
  ],
  [
    'a long consensus',
    { qdevice: false, cmap: { 'totem.consensus': '3600' } },
    undefined,
    'token=1000 consensus=',
    'token= consensus=3600',
  ],
  [
    'a consensus that is too short for three nodes',
    { nodes: 3, cmap: { 'totem.token': '300', 'totem.token_coefficient': '0', 'totem.consensus': '360' } },
    1000,
    'token=1000 consensus=',
    'token=300 consensus=360',
  ],
  [
    'timers that are already shorter',
    { cmap: { 'totem.token': '500', 'quorum.device.timeout': '1250' } },
    undefined,
    '',
    '',
  ],
  ['the requested token', { qdevice: false, cmap: { 'totem.token': '500' } }, 500, '', ''],
  [
    'a raised token and --token',
    { qdevice: false, cmap: { 'totem.token': '30000' } },
    1000,
    'token=1000',
    'token=30000',
  ],
])('the timers and their undo commands for %s', ([, cluster, token_ms, commands, undo]) => {
  expect(optionsOf(cluster, token_ms, 'commands')).toBe(commands);
  expect(optionsOf(cluster, token_ms, 'undo')).toBe(undo);
});

const votes = (needed: number, ...has_vote: boolean[]) => ({
  ...{ total: 3, needed, has_tie_breaker: false },
  members: has_vote.map((has_device_vote, at) => ({
    id: at + 1,
    name: `n${at + 1}`,
    votes: 1,
    has_device_vote,
  })),
});
const SLOW_PING = {
  'totem.interface.0.knet_ping_interval': '500',
  'totem.interface.0.knet_ping_timeout': '2000',
};
const TWO_LINKS = { 'nodelist.node.0.ring1_addr': '192.0.2.9' };
const HEURISTICS = { 'quorum.device.heuristics.mode': 'on' };

test.for<[string, Cluster, string[], string]>([
  ['SBD', { uses_sbd: true }, ['token', 'quorum-device'], 'SBD'],
  ['DLM', { uses_dlm: true }, ['token', 'quorum-device'], 'DLM'],
  ['an absent node', { votes: votes(2, true) }, ['token', 'quorum-device'], 'not all nodes'],
  ['a raised token', { cmap: { 'totem.token': '30000' } }, ['token'], '30000 ms'],
  ['a fixed retransmission', { cmap: { 'totem.token_retransmit': '700' } }, ['token'], 'token_retransmit,'],
  [
    'many retransmissions',
    { cmap: { 'totem.token_retransmits_before_loss_const': '40' } },
    ['token'],
    '_const',
  ],
  ['a long join timeout', { cmap: { 'totem.join': '1500' } }, ['token'], 'sets join'],
  ['slow pings on the only link', { cmap: SLOW_PING }, [], ''],
  ['slow pings on one of two links', { cmap: { ...SLOW_PING, ...TWO_LINKS } }, ['token'], 'link 0'],
  ['a device without a vote', { votes: votes(2, true, false) }, ['quorum-device'], 'does not vote'],
  ['a device with most votes', { votes: votes(3, true, true) }, ['quorum-device'], 'lose quorum'],
  ['heuristics', { cmap: HEURISTICS }, ['quorum-device'], 'after 875 ms'],
  [
    'heuristics with a timeout',
    { cmap: { ...HEURISTICS, 'quorum.device.heuristics.timeout': '5000' } },
    [],
    '',
  ],
])('the refusals for %s', ([, cluster, refused, reason]) => {
  const { advice, changes } = planTimers(evidenceOf(cluster), undefined);
  expect(advice.map((one) => one.refused)).toEqual(refused);
  expect(advice[0]?.reason ?? '').toContain(reason);
  expect(changes.filter(({ id }) => refused.includes(id))).toEqual([]);
});

test.for<[string, Cluster, number, number[]]>([
  ['the default token', { cmap: TWO_LINKS }, 1000, []],
  ['two links', { cmap: TWO_LINKS }, 300, [200, 380, 200, 380]],
  ['one link', {}, 999, [750, 1500]],
  ['a link that has its own', { cmap: SLOW_PING }, 300, []],
])('the ping timers that precede the token for %s', ([, cluster, token_ms, expected]) => {
  const { changes } = planTimers(evidenceOf(cluster), token_ms);
  const before = changes.slice(
    0,
    changes.findIndex(({ id }) => id === 'token'),
  );
  expect(before.flatMap((change) => Object.values(change.expected ?? {}))).toEqual(expected);
});

test('a short token is refused if only some links have ping timers', () => {
  const cmap = { ...TWO_LINKS, 'totem.interface.0.knet_ping_timeout': '400' };
  expect(planTimers(evidenceOf({ cmap }), 300).advice).toMatchObject([{ refused: 'token' }]);
});

test.for<[Cluster, number | undefined, number | undefined]>([
  [{}, undefined, 1000],
  [{}, 300, 1000],
  [{}, 2000, 2000],
  [{}, 10_000, undefined],
  [{ cmap: { 'totem.token': '1000' } }, 300, undefined],
])(
  'the change of the token names a new threshold of a hang: %j with --token %s',
  ([cluster, token_ms, named]) => {
    const change = planTimers(evidenceOf(cluster), token_ms).changes.find(({ id }) => id === 'token');
    const numbers = [
      /hung primary after (\d+)/.exec(change?.benefit ?? ''),
      /stopped for (\d+)/.exec(change?.risk ?? ''),
    ];
    expect(change).toBeDefined();
    expect(numbers.map((match) => match?.[1])).toEqual([named?.toString(), named?.toString()]);
  },
);
