import { expect, test } from 'vitest';
import { findWitnessHosts, votersOf } from '../../src/witness/hosts.js';

/** Three nodes on two links, and a quorum device. The third node has no vote. */
const CMAP = new Map([
  ...[1, 2, 3].flatMap((id) => [
    [`nodelist.node.${id - 1}.name`, `n${id}`] as const,
    [`nodelist.node.${id - 1}.ring0_addr`, `10.0.0.${id}`] as const,
    [`nodelist.node.${id - 1}.ring1_addr`, `10.0.1.${id}`] as const,
  ]),
  ['nodelist.node.2.quorum_votes', '0'],
  ['quorum.device.net.host', '10.0.0.254'],
]);

test.each([
  ['a node name means its address on the link in use', ['n2'], ['n2 10.0.0.2'], []],
  ['an address selects a link', ['10.0.1.2'], ['n2 10.0.1.2'], []],
  ['the order is kept', ['10.0.0.254', 'n1'], ['10.0.0.254 10.0.0.254', 'n1 10.0.0.1'], []],
  ['a voter counts once', ['n1', '10.0.1.1'], ['n1 10.0.0.1'], []],
  ['a host without a vote is unusable', ['n3', '10.0.0.9'], [], ['n3', '10.0.0.9']],
])('%s', async (_name, entries, hosts, unusable) => {
  const given = entries.map((address) => ({ address, port: undefined }));
  const found = await findWitnessHosts(given, votersOf(CMAP, new Map()));
  expect(found.hosts.map(({ name, address }) => `${name} ${address}`)).toEqual(hosts);
  expect(found.unusable).toEqual(unusable);
});

test.each([
  ['ffsplit', 1],
  ['lms', 2],
])('a quorum device with %s has %d votes', (algorithm, votes) => {
  const cmap = new Map([...CMAP, ['quorum.device.net.algorithm', algorithm]]);
  expect(votersOf(cmap, new Map()).at(-1)).toMatchObject({ is_node: false, votes });
});
