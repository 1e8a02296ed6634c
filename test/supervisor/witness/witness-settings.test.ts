import { expect, test } from 'vitest';
import { chooseWitness, reachesMajority } from '../../../src/supervisor/witness/witness-settings.js';
import type { WitnessClient } from '../../../src/witness/client.js';
import type { WitnessHost } from '../../../src/witness/hosts.js';
import { witnessKeyOf } from '../../../src/witness/key.js';

const NODES = ['n1', 'n2', 'n3', 'n4'];
const ALL = [...NODES, 'device'];

const clientOf = (silent: readonly string[]) =>
  ({ ping: ({ name }: WitnessHost) => Promise.resolve(!silent.includes(name)) }) as unknown as WitnessClient;
const settingsOf = (voters: readonly string[], listed = voters) => ({
  ...{
    key: witnessKeyOf(Buffer.from('aa', 'hex')),
    unusable: [],
    needs_tie_break: false,
    needs_device_vote: false,
  },
  hosts: listed.map((name) => ({ name, votes: 1, address: name, port: 7899 })),
  voters: voters.map((name, at) => ({
    name,
    id: at + 1,
    votes: 1,
    is_node: name !== 'device',
    hosts: [name],
  })),
});

test.each([
  ['the first other node', NODES, NODES, [], 'n2'],
  ['the host of the quorum device, wherever it is listed', ALL, ALL, [], 'device'],
  ['no node if that host is silent', ALL, ALL, ['device'], 'the witness on device does not answer'],
  ['no node if that host is not listed', ALL, NODES, [], 'set witness="n1 n2 n3 n4 device"'],
  ['no witness without most of the votes', ALL, ALL, ['n2', 'n3'], 'the witness on n2 does not answer'],
])('a pair chooses %s', async (_, voters, listed, silent: string[], expected) => {
  const chosen = await chooseWitness(clientOf(silent), settingsOf(voters, listed), ['n4', 'n1']);
  if (typeof chosen === 'string')
    expect([chosen, expected.includes(' ')]).toEqual([expect.stringContaining(expected), true]);
  else expect(chosen.name).toBe(expected);
});

test.each([
  ['a member answers', ALL, 'device', [2], [], true],
  ['only a node outside the membership answers', ALL, 'device', [3], ['n3'], false],
  ['the issuer is a member', ['n1', 'n2', 'n4'], 'n2', [2], [], true],
  ['the issuer is no member', ['n1', 'n2', 'n4'], 'n2', [], [], false],
])(
  'whether the primary reaches most of the votes if %s',
  async (_, voters, host, members: number[], silent: string[], expected) => {
    const pair = { me: 'n4', peer: 'n1', host };
    expect(
      await reachesMajority(clientOf(silent), settingsOf(voters), pair, (id) => members.includes(id)),
    ).toBe(expected);
  },
);
