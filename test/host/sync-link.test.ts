import { expect, test } from 'vitest';
import { lowestInterfaces } from '../../src/host/sync-link.js';

const LINKS = [
  { ifname: 'eth0' },
  { ifname: 'eth0.7', link: 'eth0', master: 'br7' },
  { ifname: 'br7' },
  { ifname: 'eth1', master: 'bond0' },
  { ifname: 'eth2', master: 'bond0' },
  { ifname: 'bond0' },
  { ifname: 'bond0.7', link: 'bond0' },
  { ifname: 'veth0', link: 'veth1' },
  { ifname: 'veth1', link: 'veth0' },
];

test.each([
  ['eth0', ['eth0']],
  ['br7', ['eth0']],
  ['bond0.7', ['eth1', 'eth2']],
  ['veth0', ['veth1']],
])('%s sends through %j', (top, lowest) => {
  expect(lowestInterfaces(LINKS, top)).toEqual(lowest);
});
