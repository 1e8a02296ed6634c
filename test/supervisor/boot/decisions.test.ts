import { describe, expect, test } from 'vitest';
import { PLACEMENT_SCORE } from '../../../src/common/placement-score.js';
import { ALL_GENERATIONS, eraAround, eraOf, startEra } from '../../../src/common/era.js';
import { fingerprintOf, type Candidate, type CandidateDisk } from '../../../src/config/candidate.js';
import { decide } from '../../../src/fencing/decide.js';
import { RESTORE_IN_PROGRESS } from '../../../src/pacemaker/fencing-constraint.js';
import { parseNodeState, type NodeStates } from '../../../src/state/attribute.js';
import type { DurableState } from '../../../src/state/durable-state.js';
import {
  covers,
  isRedundant,
  needsDigests,
  rivalsOf,
} from '../../../src/supervisor/boot/decide-first-start.js';
import { advise } from '../../../src/supervisor/boot/advise.js';
import { decideForceBoot, type ForceEvidence } from '../../../src/supervisor/boot/decide-force-boot.js';
import { decideRejoin } from '../../../src/supervisor/boot/decide-rejoin.js';
import { decideCopies, type CopiesDecision } from '../../../src/fencing/promotion/decide-copies.js';
import { decideScore, type ScoreEvidence } from '../../../src/fencing/promotion/score.js';
import * as fencing from '../../fencing/evidence.js';
import { persistentState } from '../../fixtures/evidence.js';

const NOW_MS = Date.UTC(2027, 0);
const FORCED = startEra(0, NOW_MS) ?? 0;

/** The states of n2, n3 and so on. `-` is an absent node. */
const peers = (...states: string[]): NodeStates =>
  new Map(states.map((text, index) => [`n${index + 2}`, parseNodeState(text)]));

function disk(change: Partial<CandidateDisk> = {}): CandidateDisk {
  const facts = { path: '/vm1.img', bytes: 1 << 20, modified_ms: 0, identity: 'inode 1' };
  return { ...facts, is_replicated: true, is_blank: false, ...change };
}
const [X, Y, BLANK] = [disk({ digest: 'x' }), disk({ digest: 'y' }), disk({ is_blank: true })];
const candidates = (...all: Candidate[]) => new Map(all.map((one, index) => [`n${index + 1}`, one]));

describe('the first start', () => {
  const auto = (identity: string) => disk({ is_replicated: false, identity });

  test.each<[string, Candidate, Candidate, boolean, boolean]>([
    ['a blank disk', [disk()], [BLANK], true, false],
    ['data, if it is blank', [BLANK], [disk()], false, false],
    ['the same digest', [X], [X], true, false],
    ['another digest', [X], [Y], false, true],
    ['the same size and time', [disk()], [disk()], false, true],
    ['another size', [disk()], [disk({ bytes: 1 << 21 })], false, false],
    ['shared storage', [auto('inode 1')], [auto('inode 1')], true, false],
    ['a local disk without disk_mode', [auto('inode 1')], [auto('inode 2')], false, true],
    ['data that is spread over both nodes', [X, BLANK], [BLANK, Y], false, false],
    ['a part of its data', [X, Y], [X, BLANK], true, false],
  ])('a node compared with %s', (_, own, other, isCovered, isRead) => {
    expect([covers(own, other), needsDigests(own, other)]).toEqual([isCovered, isRead]);
  });

  test.each<[string, string, Candidate[], string[]]>([
    ['other data', '0:-:unknown:secondary', [[X], [Y]], ['n2']],
    ['other data, but the guest has run', '1:n2:clean:secondary', [[X], [Y]], []],
    ['data and no candidate', '0:-:unknown:secondary', [[X]], ['n2']],
    ['no domain XML', '0:-:unknown:stopped', [[X]], []],
    ['an invalidated disk', '0:n1:none:secondary', [[X]], []],
  ])('the rivals, if the peer has %s', (_, state, all, rivals) => {
    const evidence = { me: 'n1', durable: { generation: 0 }, peer_disks: peers(state) };
    expect(rivalsOf({ ...evidence, candidates: candidates(...all) })).toEqual(rivals);
  });

  test.each<[string, Candidate, string | undefined]>([
    ['blank', [BLANK], undefined],
    ['of the same size', [disk()], 'several nodes have data, and Kemari is comparing it'],
    ['of another size', [disk({ bytes: 1 << 21 })], 'the nodes have different data at the first start'],
  ])('the advice if a peer has data and the local disk is %s', (_, own, reason) => {
    const advice = advise({
      ...{ resource: 'vm1', clone: 'vm1-clone', me: 'n1', durable: persistentState(0, null, 'none') },
      ...{ may_boot: false, is_inconsistent: false, kept_from: undefined },
      peer_disks: peers('0:-:unknown:secondary'),
      candidates: candidates(own, [disk()]),
    });
    expect(advice?.reason.split(':')[0]).toBe(reason);
  });

  test('two identical nodes do not release their data to a guest that booted from other data', () => {
    const evidence = { me: 'n1', durable: { generation: 0 }, candidates: candidates([Y], [Y]) };
    const idle = '0:-:unknown:secondary';
    expect(isRedundant({ ...evidence, peer_disks: peers(idle) })).toBe(true);
    expect(isRedundant({ ...evidence, peer_disks: peers(idle, '1:n3:solo:primary') })).toBe(false);
    expect(isRedundant({ ...evidence, peer_disks: peers(idle, '-') })).toBe(false);
  });
});

describe('the cold-start score', () => {
  const none = { is_forced: false, is_uncompared: false, rivals: [], inconsistent: new Set<string>() };
  const score = (
    durable: DurableState,
    peer_disks: NodeStates,
    boot = {},
    more: Partial<ScoreEvidence> = {},
  ) =>
    decideScore({
      ...{ me: 'n1', engine: { role: 'secondary', state: 'empty' }, state_writable: true },
      ...{ durable, peer_disks, boot: { ...none, ...boot }, ...more },
    });
  const clean = persistentState(5, 'n1', 'clean');

  const withReplaced = (
    node: string,
    peer_disks: NodeStates,
    inconsistent: string[] = [],
    durable = clean,
  ): CopiesDecision =>
    decideCopies({
      ...{ resource: 'vm1', clone: 'vm1-clone', me: 'n1', durable, peer_disks, points: new Map() },
      replaced: new Map([[node, 'vda']]),
      inconsistent: new Set(inconsistent),
    });

  test('a replaced disk needs force-boot, which does not override boot_after', () => {
    const older = peers('4:n1:outdated:secondary');
    const copies = withReplaced('n1', older);
    expect(copies.wait?.advice?.reason).toMatch(/^vda on n1 was replaced or modified/);
    expect(score(clean, older, { copies })).toBeNull();
    expect(score(clean, older, { copies, is_forced: true })).toBe(10);
    expect(score(clean, older, { awaited_vm: 'db', is_forced: true })).toBeNull();
  });

  test("a peer's new image needs force-boot, unless it is blank or on a former spare", () => {
    const find = (state: string, ...inconsistent: string[]) =>
      withReplaced('n2', peers(state), inconsistent).wait;
    const first = persistentState(1, 'n1', 'clean');
    expect(withReplaced('n2', peers('0:-:none:stopped'), [], first).wait).toBeUndefined();
    const older = peers('4:n1:outdated:stopped');
    const copies = withReplaced('n2', older);
    expect(score(clean, older, { copies })).toBeNull();
    expect(score(clean, older, { copies, is_forced: true })).toBe(10);
    expect(find('2:n1:outdated:secondary')?.refusal).toMatch(/^vda on n2 may be a new image/);
    expect(find('2:n1:outdated:stopped')).toBeUndefined();
    expect(find('4:n1:outdated:secondary', 'n2')).toBeUndefined();
  });

  test('none of these holds a failover back', () => {
    const engine = { role: 'secondary', state: 'in-sync' } as const;
    const boot = { copies: withReplaced('n1', peers('4:n1:outdated:secondary')), awaited_vm: 'db' };
    expect(score(persistentState(5, 'n2', 'protected'), peers('-'), boot, { engine })).toBe(1000);
  });

  test('the last owner boots without one node, if no other node knows better', () => {
    expect(score(clean, peers('4:n1:outdated:secondary', '-'))).toBe(910);
    expect(score(clean, peers('6:n3:outdated:secondary', '-'))).toBeNull();
    expect(score(clean, peers('0:-:unknown:secondary', '-'))).toBeNull();
    expect(score(clean, peers('0:n3:none:secondary', '-'))).toBeNull();
    expect(score(clean, peers('0:-:blank:secondary', '-'))).toBe(910);
    expect(score(clean, peers('-', '-'))).toBeNull();
    expect(score(persistentState(5, 'n1', 'protected'), peers('4:n1:outdated:secondary', '-'))).toBeNull();
  });

  test('no node boots while a stopped last owner would keep its right to boot', () => {
    const replica = persistentState(5, 'n2', 'outdated');
    expect(score(replica, peers('5:n2:clean:stopped', '0:-:none:secondary'))).toBeNull();
    expect(score(replica, peers('4:n2:clean:stopped', '0:-:none:secondary'))).toBe(910);
  });

  test('a forced node ignores absent nodes, but not a guest, a replica or a later choice', () => {
    const forced = (...states: string[]) =>
      score(persistentState(FORCED, 'n1', 'clean'), peers(...states), { is_forced: true });
    expect(forced('-', '-')).toBe(910);
    for (const state of ['9:n2:solo:primary', '9:n2:solo:replica', `${2 * FORCED}:n2:clean:stopped`])
      expect(forced(state)).toBeNull();
  });

  test('of three nodes, a running one ranks as high as a stopped one that asks for an instance', () => {
    const replica = persistentState(5, 'n2', 'protected');
    const elsewhere = (...states: string[]) => score(replica, peers(...states), {}, { boot_elsewhere: true });
    expect(elsewhere('6:n2:clean:stopped', '-')).toBe(PLACEMENT_SCORE);
    expect(elsewhere('6:n2:clean:secondary', '-')).toBe(5);
  });

  test('a stopped node of an earlier era does not block a later cold start', () => {
    expect(score(persistentState(FORCED + 1, 'n1', 'clean'), peers('9:n2:solo:stopped'))).toBe(10);
  });

  test('boot_elsewhere overrides neither a rival nor the newest unfinished restore', () => {
    const elsewhere = { boot_elsewhere: true };
    const fresh = persistentState(0, null, 'none');
    expect(score(fresh, peers('0:-:none:secondary'), { rivals: ['n2'] }, elsewhere)).toBeNull();
    const restoring = { inconsistent: new Set(['n2']) };
    expect(score(clean, peers('6:n2:clean:stopped'), restoring, elsewhere)).toBeNull();
    expect(score(clean, peers('4:n2:clean:stopped'), restoring, elsewhere)).not.toBeNull();
  });
});

describe('a constraint of a fenced node', () => {
  const step = (engine_id: string, generation: number, boot_elsewhere: boolean) => {
    const { cluster } = fencing.constraintOfPrimary(8, fencing.fenced, {
      constraint: fencing.constraintOf('n1', 8, engine_id),
    });
    const engine = fencing.engine({ role: 'secondary', state: 'empty' });
    const durable = { generation, owner: 'n2', outdated_through: 0, writable: true };
    return decide(fencing.replica({ cluster, engine, durable, boot_elsewhere })).kind;
  };

  test('stays with boot_elsewhere if it marks a restore', () => {
    expect(step(fencing.ENGINE_ID, 7, true)).toBe('remove-constraint');
    expect(step(RESTORE_IN_PROGRESS, 7, true)).toBe('nothing');
  });

  test('is removed after a forced boot', () => {
    expect(step(fencing.ENGINE_ID, 7, false)).toBe('nothing');
    expect(step(fencing.ENGINE_ID, FORCED, false)).toBe('remove-constraint');
  });
});

describe('force-boot', () => {
  const force = (change: Partial<ForceEvidence> = {}) =>
    decideForceBoot({
      ...{
        resource: 'vm1',
        me: 'n1',
        durable: persistentState(5, 'n2', 'protected'),
        peer_disks: peers('-'),
      },
      ...{ candidates: new Map(), is_inconsistent: false, has_replicated: true, has_shared: false },
      ...{ is_flush_strict: true, allow_unfenced: false, earlier: undefined, now_ms: NOW_MS },
      local: 'empty',
      cluster: fencing.cluster({}, fencing.fenced),
      ...change,
    });
  const withConstraint = (constraint: unknown) => fencing.cluster({ constraint } as object, fencing.fenced);
  const firstStart = {
    durable: persistentState(0, null, 'unknown'),
    peer_disks: peers('0:-:unknown:secondary'),
    cluster: fencing.cluster(),
  };

  test('an online node without Kemari needs no fencing', () => {
    expect(force({ cluster: fencing.cluster(), without_agent: ['n2'] })).toMatchObject({
      kind: 'allow',
      absent: ['n2'],
    });
  });

  test.each<[string, Partial<ForceEvidence>]>([
    ['has a guest or a replica', { local: 'other' }],
    ['add a second node', { peer_disks: peers() }],
    ['is inconsistent', { is_inconsistent: true }],
    ['pcs quorum unblock', { cluster: fencing.cluster({ quorate: false }, fencing.fenced) }],
    ['n2 is not fenced', { cluster: fencing.cluster({}, fencing.unconfirmed) }],
    ['n2 may still run the guest', { cluster: fencing.cluster({ fencing: false }, fencing.fenced) }],
    ['is not settled', { cluster: fencing.cluster() }],
    ['n2 runs the guest', { peer_disks: peers('5:n2:solo:primary'), cluster: fencing.cluster() }],
    ['n2 has a complete replica', { peer_disks: peers('5:n2:solo:replica'), cluster: fencing.cluster() }],
    ['is malformed', { cluster: withConstraint(null) }],
    ['is too high', { cluster: withConstraint(fencing.constraintOf('n2', 999_999_999_999_999)) }],
    [
      'repeat kemari restore',
      { cluster: withConstraint(fencing.constraintOf('n2', 6, RESTORE_IN_PROGRESS)), has_shared: true },
    ],
    ['are blank, but n2 has data', { ...firstStart, candidates: candidates([BLANK], [Y]) }],
  ])('refuses: %s', (reason, change) => {
    expect(force(change)).toMatchObject({
      kind: 'refuse',
      reason: expect.stringContaining(reason) as string,
    });
  });

  test('a choice at the first start names the rejected disks, and starts no era', () => {
    const record = { generation: 1, includes: [], discards: { n2: fingerprintOf([Y]) } };
    expect(force({ ...firstStart, candidates: candidates([X], [Y]) })).toMatchObject({ record, absent: [] });
  });

  test.for([0, NOW_MS - 60_000, Date.UTC(2200, 0)])(
    'the wrong clock %d gives distinct later eras',
    (now_ms) => {
      const eras = [now_ms, now_ms + 1234].map((time) => eraOf(startEra(FORCED + 3, time) ?? 0));
      expect(Math.min(...eras)).toBeGreaterThan(eraOf(FORCED));
      expect(new Set(eras).size).toBe(2);
    },
  );

  test('the record names the eras of the nodes, and those that an earlier forced boot knew of', () => {
    expect(force()).toMatchObject({ record: { known_eras: [0] } });
    const earlier = { generation: FORCED, includes: [], discards: {}, known_eras: [0] };
    const again = {
      durable: persistentState(FORCED + 1, 'n1', 'clean'),
      earlier,
      cluster: fencing.cluster(),
    };
    expect(force({ ...again, peer_disks: peers('7000001:n2:clean:secondary') })).toMatchObject({
      record: { known_eras: [0, eraOf(FORCED), 7] },
    });
  });

  test.each<[string, Partial<ForceEvidence>, DurableState, boolean]>([
    ['the same generation', {}, persistentState(5, 'n2', 'protected'), false],
    ['an older generation', {}, persistentState(3, 'n2', 'outdated'), false],
    ['a newer generation', {}, persistentState(6, 'n2', 'solo'), true],
    [
      'the same generation and flush=memory',
      { is_flush_strict: false },
      persistentState(5, 'n2', 'protected'),
      true,
    ],
    [
      'the guest from a switchover',
      { durable: persistentState(5, 'n1', 'outdated') },
      persistentState(5, 'n1', 'protected'),
      true,
    ],
    ['no state.json', {}, persistentState(0, null, 'unknown'), true],
    ['another forced boot', {}, persistentState(1_000_001, 'n2', 'solo'), true],
  ])('a node that returns with %s', (_, change, durable, isKept) => {
    const decision = force(change);
    const records = decision.kind === 'allow' ? [decision.record] : [];
    const evidence = { durable, launch: { copies: 'written' }, records, is_discarded: false } as const;
    expect(decideRejoin({ ...evidence, peer_disks: peers(`${FORCED + 1}:n1:solo:primary`) })).toEqual(
      isKept ? { accepted: eraAround(durable.generation), kept_from: 'n2' } : { accepted: eraAround(FORCED) },
    );
    expect(decideRejoin({ ...evidence, peer_disks: peers('-') }).accepted).toEqual(
      eraAround(durable.generation),
    );
  });

  test.each(['none', 'outdated'] as const)('an invalidated node that is %s accepts any era', (sync) => {
    const durable = persistentState(0, 'n2', sync);
    const evidence = { durable, launch: { copies: 'written' }, records: [], is_discarded: false } as const;
    expect(decideRejoin({ ...evidence, peer_disks: peers(`${FORCED}:n2:solo:primary`) })).toEqual({
      accepted: ALL_GENERATIONS,
    });
  });
});
