import { expect, test } from 'vitest';
import { COLD_BOOT_VARIABLES } from '../../../src/actions/promote.js';
import { coldBootNames } from '../../../src/pacemaker/parameter-texts.js';
import {
  peersToDial,
  peersToFence,
  type MembershipEvidence,
} from '../../../src/supervisor/settings/decide-peers.js';
import type { Instance } from '../../../src/supervisor/settings/peer-settings.js';

const at = (number: number) => ({ address: `10.0.0.${number}`, port: 7900 });
const configured = [2, 3].map((number) => ({ node: `n${number}`, ...at(number) }));
const own = { values: {}, shared: [...coldBootNames] };
const n2 = (settings: Partial<Instance['settings']>) =>
  new Map<string, Instance>([
    ['n2', { role: 'secondary', settings: { ...own, listen: at(2), ...settings } }],
  ]);

test.each([
  ['where it listens', { listen: at(12) }, [{ node: 'n2', ...at(12) }, configured[1]]],
  ['instead of a stopped node with its endpoint', { listen: at(3) }, [{ node: 'n2', ...at(3) }]],
  ['if it spells a value differently', { values: { config: '/etc/kemari/vm1.xml' } }, configured],
  ['if its config is its own', { values: { config: '/other.xml' }, shared: ['disk_mode'] }, configured],
])('a running peer is dialed %s', (_, settings, expected) => {
  expect(peersToDial('vm1', configured, own, n2(settings))).toEqual(expected);
});

test.each([{ config: '/other.xml' }, { disk_mode: 'replicated' }])(
  'a peer with %o gets no replica',
  (values) => {
    expect(peersToDial('vm1', configured, own, n2({ values }))).toEqual([configured[1]]);
  },
);

test.each([
  ['current', 'edited', 'secondary', false],
  ['current', 'edited', 'replica', true],
  ['edited', 'edited', 'secondary', true],
  ['edited', 'current', 'secondary', true],
  ['current', 'unusable', 'secondary', true],
  ['current', undefined, 'secondary', true],
] as const)(
  'with a domain XML that is %s here and %s there, a %s is dialed: %s',
  (here, domain, role, isDialed) => {
    const instances = new Map([['n2', { role, settings: { ...own, listen: at(2), domain } }]]);
    const peers = peersToDial('vm1', configured, { ...own, domain: here }, instances);
    expect(peers.some(({ node }) => node === 'n2')).toBe(isDialed);
  },
);

test.each([
  ['true', 'yes', true],
  ['true', 'false', undefined],
  ['', 'true', undefined],
])('with rdma=%s here and rdma=%s on the peer, its entry has rdma: %s', (here, there, expected) => {
  const [peer] = peersToDial(
    'vm1',
    configured,
    { ...own, values: { rdma: here } },
    n2({ values: { rdma: there } }),
  );
  expect(peer).toEqual({ ...configured[0], rdma: expected });
});

type State = NonNullable<MembershipEvidence['engine']>['state'];
const engine = (state: State, node: string, connected = true, silent = false) => ({
  state,
  peer: { node, connected, silent, silence_ms: 0, engine_id: null, connections: 1 },
});
const replica = new Map<string, Instance>([['n2', { role: 'replica', settings: undefined }]]);

test.each<[string, Partial<MembershipEvidence>, boolean]>([
  ['it holds the replica', { engine: engine('protected', 'n2') }, true],
  ['it runs the guest', { engine: engine('in-sync', 'n2') }, true],
  ['the guest is frozen', { engine: engine('frozen', 'n2', false), members: ['n1', 'n3'] }, true],
  ['the new replica is incomplete', { engine: engine('syncing', 'n3') }, true],
  ['the new secondary is silent', { engine: engine('protected', 'n3', true, true) }, true],
  ['the engine has failed', { engine: undefined }, true],
  ['it may have the newest disks', { engine: engine('empty', 'n2', false), members: ['n1', 'n2'] }, true],
  ['it reports a replica', { engine: engine('protected', 'n3'), instances: replica }, true],
  ['another node holds the replica', { engine: engine('protected', 'n3') }, false],
  [
    'no guest runs and it has left the cluster',
    { engine: engine('empty', 'n2', false), members: ['n1'] },
    false,
  ],
])('a node without an address stays in the proof, or not, if %s', (_, evidence, stays) => {
  const base = { me: 'n1', known: ['n2'], configured: ['n3'], instances: new Map(), engine: undefined };
  expect(peersToFence({ ...base, ...evidence })).toEqual(stays ? ['n3', 'n2'] : ['n3']);
});

test('promote watches exactly the cold-boot parameters', () => {
  expect(COLD_BOOT_VARIABLES).toEqual(coldBootNames.map((name) => `OCF_RESKEY_${name}`));
});
