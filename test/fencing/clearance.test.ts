import { expect, test } from 'vitest';
import { clearColdStart, clearHotPromotion } from '../../src/fencing/promotion/clearance.js';
import type { Evidence } from '../../src/fencing/evidence.js';
import type { FencingConstraint } from '../../src/pacemaker/fencing-constraint.js';
import type { NodeView } from '../../src/pacemaker/cluster-view.js';
import {
  constraintOfPrimary,
  constraintOf,
  cluster,
  engine,
  fenced,
  unconfirmed,
  frozen,
  GENERATION,
  left,
  emptyPeer,
  online,
  OTHER_ENGINE_ID,
  replica,
  stopped,
  third,
  unclear,
} from './evidence.js';

const primaryIs = (peer: typeof online, change = {}) =>
  constraintOfPrimary(8, peer, { constraint: undefined, ...change });
test.each<[string, Partial<Evidence>, string]>([
  ['the primary is fenced', {}, 'allow'],
  ['the primary is demoted', primaryIs({ ...online, role: 'unpromoted' }), 'allow'],
  ['the primary is stopped', primaryIs(stopped), 'allow'],
  [
    'the primary is recorded as demoted, but no attributes are readable',
    { ...primaryIs(online), others: new Map() },
    'retry',
  ],
  ['the primary is fenced, and no attributes are readable', { others: new Map() }, 'allow'],
  [
    'the switchover target has not resumed the guest yet',
    {
      ...primaryIs({ ...online, role: 'unpromoted' }),
      others: new Map([
        ['n1', { runs: false, has_copy: true, generation: 7 }],
        ['n2', { runs: false, has_copy: true, generation: 8 }],
      ]),
    },
    'retry',
  ],
  [
    'the former primary reports a replica from a role reversal',
    {
      ...primaryIs({ ...online, role: 'unpromoted' }),
      engine: engine({ role: 'secondary', state: 'in-sync', role_reversal: true }),
      others: new Map([['n1', { runs: false, has_copy: true, generation: 8 }]]),
    },
    'allow',
  ],
  [
    'a third node says that it runs the guest',
    { ...third({ runs: true, has_copy: false, generation: 9 }), cluster: cluster({}, fenced) },
    'retry',
  ],
  ['its demotion is under way', primaryIs({ ...online, role: 'unclear' }), 'retry'],
  ['it is promoted', primaryIs({ ...online, role: 'promoted' }), 'retry'],
  ['it is lost', primaryIs(unclear), 'retry'],
  ['it has left in maintenance', primaryIs({ ...left, maintenance: true, role: 'promoted' }), 'retry'],
  ['the CIB has no history of the primary', primaryIs(unconfirmed), 'retry'],
  ['no quorum', { quorate: false }, 'retry'],
  ['the DC has no quorum', { cluster: cluster({ quorate: false }) }, 'retry'],
  ['the cluster does not respond', { cluster: undefined }, 'retry'],
  [
    'the replica is outdated',
    { durable: { generation: 7, owner: 'n1', outdated_through: 7, writable: true } },
    'refuse',
  ],
  ['there is no replica', { engine: engine({ role: 'secondary', state: 'empty' }) }, 'refuse'],
  ['the primary has a later generation', constraintOfPrimary(9), 'refuse'],
  [
    'the primary was fenced between its constraint and its outdate request',
    constraintOfPrimary(),
    'replace-constraint',
  ],
  ['a stale constraint', constraintOfPrimary(6), 'replace-constraint'],
  [
    'it says that it runs the guest',
    { others: new Map([['n1', { runs: true, has_copy: false, generation: 7 }]]) },
    'retry',
  ],
  ['a malformed constraint', { cluster: cluster({ constraint: null }) }, 'refuse'],
  ['fencing is turned off, and it is demoted', primaryIs(online, { fencing: false }), 'allow'],
  ['fencing is turned off, and it is stopped', primaryIs(stopped, { fencing: false }), 'allow'],
  [
    'fencing is turned off, and its demotion is under way',
    primaryIs({ ...online, role: 'unclear' }, { fencing: false }),
    'retry',
  ],
  ['fencing is turned off, and it is lost', primaryIs(unclear, { fencing: false }), 'refuse'],
  [
    'fencing is turned off, it is demoted, and a third node is away',
    { ...primaryIs(online, { fencing: false }), peers: ['n1', 'n3'] },
    'refuse',
  ],
  ['fencing leaves hosts running', primaryIs(fenced, { non_power_agent: 'fence_scsi' }), 'refuse'],
  [
    'fencing leaves hosts running, and the primary holds the constraint',
    constraintOfPrimary(8, fenced, { non_power_agent: 'fence_scsi' }),
    'refuse',
  ],
  ['the resource is not in the CIB', { cluster: cluster({ target: undefined }) }, 'retry'],
  [
    'the resource is not in the CIB, and the guest is parked',
    { cluster: cluster({ target: undefined }), engine: engine({ role: 'secondary', state: 'parked' }) },
    'allow',
  ],
])('promotion of a replica, %s', (_, change, kind) => {
  const promotion = clearHotPromotion(replica(change), 'vm1');
  expect(promotion.kind).toBe(kind);
  if ('reason' in promotion) expect(promotion.reason).toMatch(/vm1|n[12]|fencing|the DC/);
});

test('a refusal names the outdated generation', () => {
  const durable = { generation: 9, owner: 'n1', outdated_through: 8, writable: true };
  expect(clearHotPromotion(replica({ durable }), 'vm1')).toMatchObject({
    reason: expect.stringContaining('outdated since generation 8') as string,
  });
});

const NEXT = GENERATION + 1;
const boot = (change: Partial<Evidence>) => clearColdStart(frozen(change), 'vm1', NEXT);

test('a cold start requires a constraint for this node, engine and generation', () => {
  const bootWith = (constraint: FencingConstraint | undefined) => boot({ cluster: cluster({ constraint }) });
  const [constraint, target] = [constraintOf('n1', NEXT), 'vm1-clone'];
  expect(bootWith(undefined)).toEqual({ kind: 'place-constraint', constraint, target });
  expect(bootWith(constraint)).toEqual({ kind: 'allow' });
  for (const stale of [constraintOf('n1', GENERATION), constraintOf('n1', NEXT, OTHER_ENGINE_ID)])
    expect(bootWith(stale)).toEqual({ kind: 'replace-constraint', stale, constraint, target });
  const reason = expect.stringContaining('start n2') as string;
  for (const generation of [GENERATION, NEXT])
    expect(bootWith(constraintOf('n2', generation))).toEqual({ kind: 'refuse', reason });
  const others = new Map([['n2', { ...emptyPeer, state_lost: true }]]);
  expect(boot({ cluster: cluster({ constraint: constraintOf('n2', NEXT) }), others })).toMatchObject({
    kind: 'refuse',
    reason: expect.stringContaining('n2 has lost its state.json') as string,
  });
  // An unreadable CIB may contain a constraint.
  expect(boot({ cluster: undefined }).kind).toBe('retry');
  expect(boot({ cluster: cluster({ dc: undefined }) }).kind).toBe('retry');
  expect(boot({ cluster: cluster({ constraint: null }) }).kind).toBe('refuse');
  // A manual run, outside the cluster configuration.
  expect(boot({ cluster: cluster({ target: undefined }) }).kind).toBe('allow');
});

test('a cold start requires quorum and no copy in memory on any peer', () => {
  const claimed = cluster({ constraint: constraintOf('n1', NEXT) });
  const others = new Map([['n2', emptyPeer]]);
  expect(boot({ cluster: claimed, others }).kind).toBe('allow');
  expect(boot({ cluster: claimed, others, quorate: false }).kind).toBe('retry');
  expect(boot({ cluster: { ...claimed, quorate: false }, others }).kind).toBe('retry');
  const copy = new Map([['n2', { ...emptyPeer, has_copy: true }]]);
  expect(boot({ cluster: claimed, others: copy })).toMatchObject({
    kind: 'refuse',
    reason: expect.stringContaining('promote n2') as string,
  });
  // With boot_elsewhere, each peer must report that it has no copy, or be confirmed down.
  const elsewhere = { cluster: claimed, boot_elsewhere: true };
  expect(boot({ ...elsewhere, others: new Map() }).kind).toBe('retry');
  expect(boot({ ...elsewhere, others }).kind).toBe('allow');
  const alone = cluster({ constraint: constraintOf('n1', NEXT) }, fenced);
  expect(boot({ ...elsewhere, cluster: alone, others: new Map() }).kind).toBe('allow');
});

test.each<[string, NodeView, Partial<Evidence>, string]>([
  ['is a member, and demoted', online, {}, 'allow'],
  ['is a member, and has stopped it', stopped, {}, 'allow'],
  ['is a member, and is being demoted', { ...online, role: 'unclear' }, {}, 'retry'],
  ['is lost', unclear, {}, 'refuse'],
  ['is recorded as fenced', fenced, {}, 'refuse'],
  ['is lost, and allow_unfenced is set', unclear, { allow_unfenced: true }, 'allow'],
])('cold start without fencing when the peer %s', (_, peer, change, kind) => {
  const others = new Map(['n1', 'n2'].map((node) => [node, emptyPeer]));
  const evidence = frozen({
    others,
    cluster: cluster({ fencing: false, constraint: constraintOf('n1', NEXT) }, peer),
    ...change,
  });
  const start = clearColdStart(evidence, 'vm1', NEXT);
  expect(start.kind).toBe(kind);
  if (start.kind === 'refuse')
    expect(start.reason).toMatch(/^n2 is offline and may still run vm1; .*: fencing is/);
  // With fencing enabled, Pacemaker fences a lost peer before the promote.
  expect(boot({ others, cluster: cluster({ constraint: constraintOf('n1', NEXT) }, peer) }).kind).toBe(
    'allow',
  );
});
