import { expect, test } from 'vitest';
import { chooseWitness } from '../../../src/supervisor/witness/witness-settings.js';
import type { WitnessClient } from '../../../src/witness/client.js';
import type { WitnessHost } from '../../../src/witness/hosts.js';
import { witnessKeyOf } from '../../../src/witness/key.js';

const NODES = ['n1', 'n2', 'n3', 'n4'];
const ALL = [...NODES, 'device'];

test.each([
  ['the first other node', NODES, NODES, [], 'n2'],
  ['the host of the quorum device, wherever it is listed', ALL, ALL, [], 'device'],
  ['no node if that host is silent', ALL, ALL, ['device'], 'the witness on device does not answer'],
  ['no node if that host is not listed', ALL, NODES, [], 'set witness="n1 n2 n3 n4 device"'],
  ['no witness without most of the votes', ALL, ALL, ['n2', 'n3'], 'the witness on n2 does not answer'],
])('a pair chooses %s', async (_, voters, listed, silent: string[], expected) => {
  const client = { ping: ({ name }: WitnessHost) => Promise.resolve(!silent.includes(name)) };
  const settings = {
    ...{ key: witnessKeyOf(Buffer.from('aa', 'hex')), unusable: [], needs_tie_break: false },
    hosts: listed.map((name) => ({ name, votes: 1, address: name, port: 7899 })),
    voters: voters.map((name, id) => ({ name, id, votes: 1, is_node: name !== 'device', hosts: [name] })),
  };
  const chosen = await chooseWitness(client as unknown as WitnessClient, settings, ['n4', 'n1']);
  if (typeof chosen === 'string')
    expect([chosen, expected.includes(' ')]).toEqual([expect.stringContaining(expected), true]);
  else expect(chosen.name).toBe(expected);
});
