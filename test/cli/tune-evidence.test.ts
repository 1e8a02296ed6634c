import { expect, test, vi } from 'vitest';
import { searchWitnesses } from '../../src/cli/tune-evidence.js';
import type { Voter } from '../../src/witness/hosts.js';

vi.mock('../../src/witness/key.js', async (original) => ({
  ...(await original<object>()),
  readWitnessKey: () => Promise.resolve(Buffer.alloc(32)),
}));

const NODE: Voter = { name: 'n1', is_node: true, id: 1, hosts: ['127.0.0.1'], votes: 1 };
const DEVICE: Voter = { name: '127.0.0.9', is_node: false, id: 0, hosts: ['127.0.0.9'], votes: 1 };

test.for([
  ['the former address of the quorum device', '127.0.0.8', [NODE, DEVICE], true],
  ['the current address of the quorum device', '127.0.0.9:7000', [NODE, DEVICE], false],
  ['a node of a cluster without a quorum device', 'n1', [NODE], false],
] as const)('tune examines a witness parameter that names %s', async ([, witness, voters, lacks_device]) => {
  const environment = { OCF_RESKEY_config: '/etc/kemari/vm1.xml', OCF_RESKEY_witness: witness };
  expect(await searchWitnesses({ ping: vi.fn() }, voters, { environment })).toEqual({
    answering: [],
    lacks_device,
  });
});
