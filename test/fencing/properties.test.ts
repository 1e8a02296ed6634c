// No decision may violate an invariant, even with contradictory evidence. On failure, fast-check prints the seed and
// a minimal example.
import fc from 'fast-check';
import { expect, test } from 'vitest';
import type { Membership, NodeView, RecordedRole } from '../../src/pacemaker/cluster-view.js';
import { decide, decideConstraintTransfer } from '../../src/fencing/decide.js';
import { clearColdStart, clearHotPromotion } from '../../src/fencing/promotion/clearance.js';
import type { Evidence } from '../../src/fencing/evidence.js';
import { sameToken } from '../../src/fencing/outdate-token.js';
import { ENGINE_ID, OTHER_ENGINE_ID } from './evidence.js';

const RUNS = 20_000;
/** Each decision must occur more often than this, or its property holds vacuously. */
const DECIDED_MIN = 5;
/** Biases a flag towards its usual value. Uniform flags would rarely meet all preconditions of a decision. */
const mostly = (usual: boolean) => fc.integer({ min: 0, max: 9 }).map((dice) => (dice > 0 ? usual : !usual));
const generation = fc.integer({ min: 1, max: 3 });
const node = fc.constantFrom('n1', 'n1', 'n2', 'n2', 'n3');
const engineId = fc.constantFrom(ENGINE_ID, ENGINE_ID, ENGINE_ID, OTHER_ENGINE_ID);
const constraint = fc.record({ owner: node, generation, engine_id: engineId });
const acks = fc
  .array(fc.tuple(node, fc.record({ through: generation, engine_id: engineId })), { maxLength: 3 })
  .map((pairs) => new Map(pairs));
const view: fc.Arbitrary<NodeView> = fc.record({
  membership: fc.constantFrom<Membership>('online', 'fenced', 'fenced', 'left', 'unconfirmed', 'unclear'),
  maintenance: mostly(false),
  role: fc.constantFrom<RecordedRole>('stopped', 'unpromoted', 'promoted', 'unknown', 'unclear'),
});
const states = {
  primary: ['solo', 'syncing', 'protected', 'frozen', 'frozen', 'frozen', 'ended'],
  secondary: ['empty', 'receiving', 'in-sync', 'in-sync', 'in-sync', 'handed-over', 'parked'],
} as const;
const engine = fc.constantFrom('primary' as const, 'secondary' as const).chain((role) =>
  fc.record({
    role: fc.constant(role),
    state: fc.constantFrom(...states[role]),
    engine_id: engineId,
    generation,
    connected: mostly(false),
    silent: mostly(false),
    link_down_ms: fc.constantFrom(0, 10_000, 10_000),
    disks_stalled: mostly(false),
    role_reversal: mostly(false),
  }),
);
const evidence: fc.Arbitrary<Evidence> = fc.record({
  me: fc.constant('n1'),
  peers: fc.constantFrom(['n2'], ['n2', 'n3']),
  holder: fc.constantFrom('n2', undefined),
  engine: fc.option(engine, { nil: undefined, freq: 9 }),
  durable: fc.record({
    generation,
    owner: fc.option(node),
    outdated_through: fc.integer({ min: 0, max: 2 }),
    writable: mostly(true),
  }),
  quorate: mostly(true),
  cluster: fc.option(
    fc.record({
      quorate: mostly(true),
      dc: fc.constantFrom('n1', 'n1', 'n1', undefined),
      fencing: mostly(true),
      non_power_agent: fc
        .option(fc.constant('fence_scsi'), { nil: undefined, freq: 9 })
        .map((nonPowerAgent) => nonPowerAgent),
      managed: mostly(true),
      target: fc.constantFrom('vm1-clone', 'vm1-clone', 'vm1-clone', undefined),
      constraint: fc.oneof({ weight: 12, arbitrary: constraint }, fc.constant(undefined), fc.constant(null)),
      nodes: fc.record({ n1: view, n2: view, n3: view }).map((nodes) => new Map(Object.entries(nodes))),
    }),
    { nil: undefined, freq: 9 },
  ),
  requests: acks,
  acks,
  others: fc
    .array(fc.tuple(node, fc.record({ runs: mostly(false), has_copy: mostly(false), generation })), {
      maxLength: 3,
    })
    .map((pairs) => new Map(pairs)),
  outdate_notice: fc.option(generation, { nil: undefined }),
  promoting: fc.boolean(),
  allow_unfenced: fc.boolean(),
  boot_elsewhere: fc.boolean(),
});

const mayHaveReplica = ({ holder, peers }: Evidence) => (holder === undefined ? peers : [holder]);

/** Whether fencing is reliable or `allow_unfenced` is set. */
const isFencingProof = ({ cluster, allow_unfenced }: Evidence) =>
  allow_unfenced || (cluster?.fencing === true && cluster.non_power_agent === undefined);

/** An independent implementation of the check that the resource cannot run on `peer`. */
function isGone(all: Evidence, peer: string): boolean {
  const { cluster, allow_unfenced } = all;
  const seen = cluster?.nodes.get(peer);
  if (!cluster || !seen) return false;
  if (!isFencingProof(all) && seen.membership !== 'online') return false;
  const unfenced = allow_unfenced && !cluster.fencing && seen.membership !== 'online';
  if (seen.membership === 'fenced') return true;
  if (['online', 'left'].includes(seen.membership) && seen.role === 'stopped') return true;
  return unfenced && cluster.managed && !seen.maintenance;
}

/** Requires fencing, or the history of an online node whose attribute does not contradict it. */
function expectNoGuest(all: Evidence, peer: string): void {
  const seen = all.cluster?.nodes.get(peer);
  const published = all.others.get(peer);
  const isDemoted = seen?.membership === 'online' && seen.role === 'unpromoted';
  expect(isDemoted ? published !== undefined : isGone(all, peer)).toBe(true);
  expect(published?.runs).not.toBe(true);
  expect(seen?.membership !== 'online' || published !== undefined || all.others.has(all.me)).toBe(true);
}

test('solo requires quorum, the constraint, writable state, and every replica outdated or down (I2)', () => {
  let decided = 0;
  fc.assert(
    fc.property(evidence, (all) => {
      const decision = decide(all);
      if (decision.kind !== 'enter-solo') return;
      decided += 1;
      const { engine: primary, cluster, durable, me } = all;
      const isAlone = primary?.state === 'frozen' && (!primary.connected || primary.silent);
      const isPeerDown = primary?.silent === true && mayHaveReplica(all).every((peer) => isGone(all, peer));
      expect(primary?.role === 'primary' && (isAlone || isPeerDown)).toBe(true);
      expect(all.quorate).toBe(true);
      expect(decision.generation).toBeGreaterThan(
        Math.max(primary?.generation ?? Infinity, durable.generation),
      );
      expect(durable.writable).toBe(true);
      const token = { through: primary?.generation ?? NaN, engine_id: primary?.engine_id ?? '' };
      const isSafe = (peer: string) => sameToken(all.acks.get(peer), token) || isGone(all, peer);
      // An outdate notice comes from the only replica, so it needs no further proof.
      expect(decision.proof === 'farewell').toBe(all.outdate_notice === primary?.generation);
      if (decision.proof === 'farewell') return;
      expect(cluster?.quorate).toBe(true);
      expect(cluster?.constraint).toMatchObject({ owner: me, engine_id: primary?.engine_id });
      expect(cluster?.constraint?.generation).toBeGreaterThan(primary?.generation ?? Infinity);
      expect(mayHaveReplica(all).every(isSafe)).toBe(true);
      if (decision.proof === 'fenced') expect(isFencingProof(all)).toBe(true);
    }),
    { numRuns: RUNS },
  );
  expect(decided).toBeGreaterThan(DECIDED_MIN);
});

test('promotion requires proof that the primary is down, and a replica that is not outdated (I3)', () => {
  let decided = 0;
  fc.assert(
    fc.property(evidence, (all) => {
      const promotion = clearHotPromotion(all, 'vm1');
      if (promotion.kind !== 'allow' && promotion.kind !== 'replace-constraint') return;
      decided += 1;
      const { engine: secondary, cluster, durable, me } = all;
      expect(['in-sync', 'handed-over', 'parked']).toContain(secondary?.state);
      // A node's own promotion before the fencing marks the replica's generation, and records a later one.
      const isOwnMark = durable.owner === me && durable.generation > durable.outdated_through;
      expect(secondary?.generation).toBeGreaterThanOrEqual(durable.outdated_through + (isOwnMark ? 0 : 1));
      expect(all.quorate).toBe(true);
      const begins = promotion.kind === 'allow' ? promotion.generation : promotion.constraint.generation;
      expect(begins).toBeGreaterThan(Math.max(secondary?.generation ?? Infinity, durable.generation));
      if (cluster?.target === undefined) {
        // A manual run may resume only a parked guest, which has no other copy.
        expect(secondary?.state).toBe('parked');
        return;
      }
      const owners = durable.owner === null || durable.owner === me ? all.peers : [durable.owner];
      const suspects = isFencingProof(all) ? owners : [...owners, ...all.peers];
      for (const owner of suspects) expectNoGuest(all, owner);
      expect(all.peers.some((peer) => all.others.get(peer)?.runs)).toBe(false);
      expect(cluster.quorate).toBe(true);
      const claimed = cluster.constraint;
      if (claimed && claimed.owner !== me && claimed.generation > (secondary?.generation ?? Infinity)) {
        // Only an unused constraint may be taken over.
        expect(claimed.generation).toBe((secondary?.generation ?? NaN) + 1);
        expect(cluster.nodes.get(claimed.owner)?.membership).not.toBe('online');
      }
    }),
    { numRuns: RUNS },
  );
  expect(decided).toBeGreaterThan(DECIDED_MIN);
});

test('a cold start requires no foreign constraint and, without fencing, online peers without a guest', () => {
  const decided = { fenced: 0, unfenced: 0 };
  fc.assert(
    fc.property(evidence, (all) => {
      const { cluster, me, peers } = all;
      const generation = cluster?.constraint?.generation ?? 1;
      const start = clearColdStart(all, 'vm1', generation);
      if (start.kind === 'retry' || start.kind === 'refuse') return;
      decided[isFencingProof(all) ? 'fenced' : 'unfenced'] += 1;
      expect(cluster?.dc).toBeDefined();
      expect(cluster?.constraint?.owner ?? me).toBe(me);
      if (start.kind === 'allow' && cluster?.target !== undefined)
        expect(cluster.constraint).toEqual({ owner: me, generation, engine_id: all.engine?.engine_id });
      expect(all.quorate && cluster?.quorate).toBe(true);
      expect(peers.some((peer) => all.others.get(peer)?.has_copy)).toBe(false);
      if (!isFencingProof(all) || all.boot_elsewhere) for (const peer of peers) expectNoGuest(all, peer);
    }),
    { numRuns: RUNS },
  );
  for (const count of Object.values(decided)) expect(count).toBeGreaterThan(DECIDED_MIN);
});

test('a switchover target replaces only a foreign constraint that its generation supersedes', () => {
  let decided = 0;
  fc.assert(
    fc.property(evidence, (all) => {
      const { engine: secondary, cluster, me } = all;
      const current = cluster?.constraint;
      const isOver =
        current && secondary && current.owner !== me && current.generation <= secondary.generation;
      const replacement = decideConstraintTransfer(all);
      if (!isOver || cluster.target === undefined) {
        expect(replacement).toBeUndefined();
        return;
      }
      decided += 1;
      const { generation: begun, engine_id } = secondary;
      const own = { owner: me, generation: begun, engine_id };
      expect(replacement).toEqual({ stale: current, constraint: own, target: cluster.target });
    }),
    { numRuns: RUNS },
  );
  expect(decided).toBeGreaterThan(DECIDED_MIN);
});

test('a node that marks itself outdated has no guest and no connected replica', () => {
  let decided = 0;
  fc.assert(
    fc.property(evidence, (all) => {
      const decision = decide(all);
      if (decision.kind !== 'acknowledge-outdate') return;
      decided += 1;
      expect(all.engine?.role).not.toBe('primary');
      expect(all.durable.writable).toBe(true);
      expect(all.peers).toContain(decision.requester);
      expect(all.requests.get(decision.requester)).toEqual(decision.token);
      for (const one of all.peers)
        expect(all.requests.get(one)?.through ?? 0).toBeLessThanOrEqual(decision.token.through);
      const isInUse = all.engine?.connected === true && all.engine.state === 'in-sync';
      expect(isInUse).toBe(false);
      // A requester that has not started a later generation needs a liveness check.
      const hasLaterGeneration =
        (all.others.get(decision.requester)?.generation ?? 0) > decision.token.through;
      expect(decision.last_copy).toBe(all.engine?.state === 'in-sync' && !hasLaterGeneration);
    }),
    { numRuns: RUNS },
  );
  expect(decided).toBeGreaterThan(DECIDED_MIN);
});

test('a guest is killed only for a later generation, and only obsolete constraints are removed', () => {
  const kinds = new Map<string, number>();
  fc.assert(
    fc.property(evidence, (all) => {
      const decision = decide(all);
      kinds.set(decision.kind, (kinds.get(decision.kind) ?? 0) + 1);
      const current = all.cluster?.constraint;
      if (decision.kind === 'give-up') {
        const claimed = current && current.owner !== all.me ? [current.generation] : [];
        const running = all.peers.flatMap((peer) => {
          const other = all.others.get(peer);
          return other?.runs === true ? [other.generation] : [];
        });
        expect(Math.max(...claimed, ...running)).toBeGreaterThan(all.engine?.generation ?? Infinity);
      }
      if (decision.kind === 'remove-constraint') {
        const owner = all.others.get(decision.constraint.owner);
        if (all.engine?.role !== 'primary') {
          if (decision.is_used) {
            // The guest was lost with its node and no copy exists, so boot_elsewhere makes the constraint obsolete.
            expect(all.boot_elsewhere && all.engine?.state === 'empty').toBe(true);
            expect(isGone(all, decision.constraint.owner)).toBe(true);
            expect(all.peers.some((peer) => all.others.get(peer)?.has_copy)).toBe(false);
            for (const peer of all.peers) expectNoGuest(all, peer);
            return;
          }
          // The guest stopped before that generation started.
          const known = decision.constraint.owner === all.me ? all.durable : owner;
          expect(known?.generation).toBeLessThan(decision.constraint.generation);
          expect(owner?.runs === true && decision.constraint.owner !== all.me).toBe(false);
          return;
        }
        expect(all.engine.state).toBe('protected');
        const isOwn = decision.constraint.owner === all.me;
        expect(isOwn || decision.constraint.generation <= all.engine.generation).toBe(true);
      }
      if (decision.kind === 'replace-constraint' || decision.kind === 'take-over-constraint')
        expect(decision.stale).toEqual(current);
    }),
    { numRuns: RUNS },
  );
  for (const kind of ['give-up', 'remove-constraint', 'replace-constraint', 'take-over-constraint'])
    expect(kinds.get(kind), kind).toBeGreaterThan(DECIDED_MIN);
});

test('a replica without a ticket has nothing to do while there is no request and no constraint', () => {
  // `decideWatch` relies on this to skip the other queries.
  let decided = 0;
  fc.assert(
    fc.property(evidence, (all) => {
      if (all.engine?.state !== 'in-sync') return;
      decided += 1;
      const cluster = all.cluster && { ...all.cluster, constraint: undefined };
      expect(decide({ ...all, cluster, requests: new Map(), witness: undefined }).kind).toBe('nothing');
    }),
    { numRuns: RUNS },
  );
  expect(decided).toBeGreaterThan(DECIDED_MIN);
});
