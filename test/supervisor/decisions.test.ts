import { describe, expect, test } from 'vitest';
import { decideMonitor } from '../../src/supervisor/health/decide-monitor.js';
import { decidePromotion } from '../../src/fencing/promotion/decide-promotion.js';
import { decideScore, type Score } from '../../src/fencing/promotion/score.js';
import { formatNodeState } from '../../src/state/attribute.js';
import type { DurableState } from '../../src/state/durable-state.js';
import type { EngineView } from '../../src/state/durable-transition.js';
import {
  allStates,
  persistentState,
  engines,
  onlyPeer,
  statePairs,
  status,
  replicationStates,
  nodeState,
} from '../fixtures/evidence.js';

describe('decideScore', () => {
  test.each<[EngineView['state'], Score]>([
    ['solo', 10000],
    ['syncing', 10000],
    ['protected', 10000],
    ['frozen', 10000],
    ['ended', null],
    ['in-sync', 1000],
    ['handed-over', 2000],
    ['parked', 1000],
    ['receiving', null],
  ])('an engine that is %s scores %s, regardless of persistent state', (state, score) => {
    const engine = engines.find((one) => one.state === state);
    for (const sync of replicationStates) {
      for (const peer of ['-', '9:n2:protected:primary', '0:-:none:secondary']) {
        expect(
          decideScore({
            me: 'n1',
            engine,
            durable: persistentState(3, 'n1', sync),
            peer_disks: onlyPeer(nodeState(peer)),
            state_writable: true,
          }),
        ).toBe(score);
      }
    }
  });

  test.each<[string, DurableState, string, Score]>([
    ['peer unknown, own disk solo and owner', persistentState(3, 'n1', 'solo'), '-', 10],
    ['peer unknown, own disk clean and owner', persistentState(3, 'n1', 'clean'), '-', 10],
    ['peer unknown, clean but the other owns it', persistentState(3, 'n2', 'clean'), '-', null],
    ['peer unknown, own disk protected', persistentState(3, 'n1', 'protected'), '-', null],
    ['peer unknown, own disk outdated', persistentState(3, 'n1', 'outdated'), '-', null],
    ['peer unknown, never had the guest', persistentState(0, null, 'none'), '-', null],
    ['peer runs the guest', persistentState(9, 'n1', 'solo'), '3:n2:solo:primary', null],
    ['own generation higher', persistentState(4, 'n2', 'outdated'), '3:n2:solo:secondary', 10],
    ['own generation lower', persistentState(3, 'n1', 'solo'), '4:n2:outdated:secondary', null],
    [
      'equal generation, this node is the owner',
      persistentState(3, 'n1', 'protected'),
      '3:n1:protected:secondary',
      10,
    ],
    [
      'equal generation, this node handed the guest over',
      persistentState(3, 'n1', 'outdated'),
      '3:n1:protected:secondary',
      null,
    ],
    [
      'equal generation, both nodes are outdated',
      persistentState(3, 'n1', 'outdated'),
      '3:n1:outdated:secondary',
      10,
    ],
    [
      'equal generation, the peer is the owner',
      persistentState(3, 'n2', 'protected'),
      '3:n2:protected:secondary',
      5,
    ],
    ['equal generation, no owner', persistentState(0, null, 'none'), '0:-:none:secondary', 5],
    [
      'the other is stopped and may boot alone',
      persistentState(3, 'n2', 'protected'),
      '3:n2:clean:stopped',
      null,
    ],
    ['the other is stopped and may not', persistentState(3, 'n2', 'outdated'), '3:n2:protected:stopped', 5],
    ['the peer attribute is malformed', persistentState(3, 'n1', 'protected'), '3:n1:fine', null],
    ['the peer lost its state', persistentState(3, 'n2', 'outdated'), '0:-:unknown:secondary', null],
    [
      'the peer lost its state, and this node ran unprotected',
      persistentState(3, 'n1', 'solo'),
      '0:-:unknown:secondary',
      10,
    ],
    ['both nodes lost their state', persistentState(0, null, 'unknown'), '0:-:unknown:secondary', 5],
  ])('empty engine, %s', (_, durable, peer, score) => {
    const engine = { role: 'secondary', state: 'empty' } as const;
    expect(
      decideScore({ me: 'n1', engine, durable, peer_disks: onlyPeer(nodeState(peer)), state_writable: true }),
    ).toBe(score);
  });

  test('with boot_elsewhere, only a copy in memory prevents a cold start', () => {
    const engine = { role: 'secondary', state: 'empty' } as const;
    for (const durable of allStates)
      for (const said of [
        '-',
        '9:n2:solo:stopped',
        '9:n2:solo:secondary',
        '9:n2:solo:primary',
        '9:n2:solo:replica',
      ]) {
        const evidence = {
          me: 'n1',
          engine,
          durable,
          peer_disks: onlyPeer(nodeState(said)),
          state_writable: true,
        };
        const score = decideScore({ ...evidence, boot_elsewhere: true });
        if (said.endsWith('primary') || said.endsWith('replica')) expect(score).toBeNull();
        else expect(score).toBe(decideScore(evidence) ?? 5);
      }
  });

  test('an unwritable state.json removes the score unless the guest is running', () => {
    for (const engine of engines) {
      for (const durable of allStates) {
        const evidence = { me: 'n1', engine, durable, peer_disks: onlyPeer(nodeState('0:-:none:secondary')) };
        const score = decideScore({ ...evidence, state_writable: false });
        expect(score).toBe(engine.role === 'primary' && engine.state !== 'ended' ? 10000 : null);
      }
    }
  });

  test('the network changes only the scores of a protected guest and of its replica', () => {
    const changed = (['yield', 'force', 'refuse'] as const).flatMap((network) =>
      engines.flatMap((engine) => {
        const durable = persistentState(3, 'n1', 'protected');
        const evidence = { me: 'n1', engine, durable, peer_disks: onlyPeer(undefined), state_writable: true };
        const score = decideScore({ ...evidence, network });
        return score === decideScore(evidence) ? [] : `${network} ${engine.state} ${score}`;
      }),
    );
    expect(new Set(changed)).toEqual(
      new Set(['yield protected 500', 'force protected null', 'refuse in-sync null']),
    );
  });

  test('no engine, no score', () => {
    expect(
      decideScore({
        me: 'n1',
        engine: undefined,
        durable: persistentState(3, 'n1', 'solo'),
        peer_disks: onlyPeer(undefined),
        state_writable: true,
      }),
    ).toBeNull();
  });

  test('two empty nodes never both get the preferred score', () => {
    const engine = { role: 'secondary', state: 'empty' } as const;
    for (const [one, other] of statePairs()) {
      const scores = [
        decideScore({
          me: 'n1',
          engine,
          durable: one,
          peer_disks: onlyPeer(nodeState(formatNodeState(other, 'secondary'))),
          state_writable: true,
        }),
        decideScore({
          me: 'n2',
          engine,
          durable: other,
          peer_disks: onlyPeer(nodeState(formatNodeState(one, 'secondary'))),
          state_writable: true,
        }),
      ];
      if (one.generation === other.generation && one.owner !== other.owner) continue; // not one history
      expect(scores.filter((score) => score === 10).length, JSON.stringify([one, other])).toBeLessThan(2);
      const lower = one.generation < other.generation ? 0 : one.generation > other.generation ? 1 : undefined;
      if (lower !== undefined) expect(scores[lower]).toBeNull();
    }
  });
});

describe('a cold start among three nodes', () => {
  const empty = { role: 'secondary', state: 'empty' } as const;
  const words = ['-', '2:n2:outdated:secondary', '3:n1:outdated:secondary', '3:n2:solo:primary'];
  const score = (durable: DurableState, ...said: readonly string[]) =>
    decideScore({
      me: 'n1',
      engine: empty,
      durable,
      peer_disks: new Map(said.map((text, index) => [`n${index + 2}`, nodeState(text)])),
      state_writable: true,
    });

  test('requires the state of every peer, except on the last owner', () => {
    const wasLast = ({ owner, sync }: DurableState) => owner === 'n1' && ['solo', 'clean'].includes(sync);
    for (const durable of allStates.filter((one) => !wasLast(one)))
      for (const said of words) {
        expect(score(durable, said, '-')).toBeNull();
        expect(score(durable, '-', said)).toBeNull();
      }
  });

  test('does not wait for a node that has disk data but never ran the guest', () => {
    const [statelessPeer, replica] = ['0:-:unknown:stopped', '3:n1:protected:secondary'];
    expect(score(persistentState(3, 'n1', 'protected'), replica, statelessPeer)).toBe(910);
    expect(score(persistentState(3, 'n1', 'clean'), '2:n1:outdated:secondary', statelessPeer)).toBe(910);
    expect(
      score(persistentState(3, 'n3', 'protected'), replica, statelessPeer),
      'it had the guest',
    ).toBeNull();
    expect(
      score(persistentState(3, 'n1', 'protected'), '0:-:none:secondary', statelessPeer),
      'it had a replica',
    ).toBeNull();
  });

  test('is permitted only on a node with the newest state', () => {
    for (const durable of allStates)
      for (const one of words.slice(1))
        for (const other of words.slice(1)) {
          const both = score(durable, one, other);
          // The node is preferred only if it is preferred to each single peer.
          const alone = [score(durable, one), score(durable, other)];
          if (alone.includes(null)) expect(both).toBeNull();
          else expect(both).toBe(alone.includes(5) ? 900 : 910);
        }
  });

  test('names the absent nodes in its refusal', () => {
    const evidence = {
      resource: 'vm1',
      me: 'n1',
      durable: persistentState(3, 'n1', 'protected'),
      engine: status({}),
    };
    const peer_disks = new Map([
      ['n2', nodeState('3:n1:outdated:secondary')],
      ['n3', undefined],
    ]);
    const decision = decidePromotion({ ...evidence, peer_disks });
    expect('reason' in decision && decision.reason).toContain('may have newer state: start n3');
  });
});

describe('decidePromotion', () => {
  const base = {
    resource: 'vm1',
    me: 'n2',
    durable: persistentState(4, 'n1', 'protected'),
    peer_disks: onlyPeer(undefined, 'n1'),
  };

  test.each(['in-sync', 'handed-over', 'parked'] as const)('%s is promoted hot', (state) => {
    expect(decidePromotion({ ...base, engine: status({ state, generation: 4 }) })).toEqual({
      kind: 'hot',
      generation: 5,
      sync: 'solo',
    });
  });

  test('a role reversal starts the generation that the former primary prepared', () => {
    const engine = status({ state: 'handed-over', generation: 4, swap_generation: 5 });
    expect(decidePromotion({ ...base, engine })).toEqual({ kind: 'hot', generation: 5, sync: 'protected' });
    // An earlier attempt persisted the generation but did not reach the engine.
    const again = { ...base, durable: persistentState(5, 'n2', 'protected'), engine };
    expect(decidePromotion(again)).toMatchObject({ kind: 'hot', generation: 5 });
    const later = { ...base, durable: persistentState(6, 'n1', 'protected'), engine };
    expect(decidePromotion(later)).toMatchObject({
      kind: 'refuse',
      reason: expect.stringContaining('is older than the state on n2') as string,
    });
  });

  test.each(['solo', 'syncing', 'protected', 'frozen'] as const)('%s is promoted already', (state) => {
    expect(decidePromotion({ ...base, engine: status({ role: 'primary', state }) })).toEqual({
      kind: 'already',
    });
  });

  test('the generation is above both the disk’s and the replica’s', () => {
    for (const [own, replica] of [
      [0, 0],
      [7, 3],
      [3, 7],
      [7, 7],
    ] as const) {
      const engine = status({ state: 'in-sync', generation: replica });
      const decision = decidePromotion({ ...base, durable: persistentState(own, 'n1', 'protected'), engine });
      expect(decision).toMatchObject({ kind: 'hot', generation: Math.max(own, replica) + 1 });
    }
  });

  test('an incomplete replica is refused with its progress', () => {
    const sync_progress = {
      percent: 43,
      round: 1,
      bytes: 1,
      bytes_per_second: 1,
      remaining_bytes: 1,
      remaining_seconds: null,
      brake_percent: 0,
    };
    expect(decidePromotion({ ...base, engine: status({ state: 'receiving', sync_progress }) })).toEqual({
      kind: 'refuse',
      reason:
        'the replica on n2 is not complete (43%): wait for the initial sync, or start the former primary',
    });
  });

  test.each([
    ['-', 'may have newer state: start n1'],
    ['4:n1:protected:primary', 'n1 runs the guest of vm1'],
    ['0:-:unknown:secondary', 'the disks on n1 may be newer'],
    ['5:n1:solo:secondary', 'n1 has newer state of vm1: promote n1 (generation 5, here 4)'],
  ])('a cold start is refused with peer state %s', (peer, reason) => {
    const decision = decidePromotion({
      ...base,
      engine: status({}),
      peer_disks: onlyPeer(nodeState(peer), 'n1'),
    });
    expect(decision).toMatchObject({ kind: 'refuse' });
    expect('reason' in decision && decision.reason).toContain(reason);
  });

  test('a node that lost its state does not recommend promoting the peer', () => {
    const durable = { ...base.durable, generation: 0, owner: null, sync: 'unknown' as const };
    const peer_disks = onlyPeer(nodeState('4:n2:outdated:secondary'), 'n1');
    expect(decidePromotion({ ...base, durable, engine: status({}), peer_disks })).toMatchObject({
      kind: 'refuse',
      reason: expect.stringContaining('the disks on n2 may be newer') as string,
    });
  });

  test.each<[string, string | undefined]>([
    ['0:-:blank:secondary', undefined],
    ['0:-:none:secondary', 'start it there first'],
    ['0:-:none:stopped', 'start it there first'],
    ['-', 'start it there first'],
  ])('first boot from blank disks with peer state %s', (peer, reason) => {
    const evidence = {
      ...{ me: 'n2', durable: persistentState(0, null, 'none'), blank_disks: true },
      ...{ engine: status({ generation: 0 }), peer_disks: onlyPeer(nodeState(peer), 'n1') },
    };
    const decision = decidePromotion({ ...base, ...evidence });
    expect(decision.kind).toBe(reason === undefined ? 'cold' : 'refuse');
    if ('reason' in decision) expect(decision.reason).toContain(reason);
    expect(decideScore({ ...evidence, state_writable: true }) === null).toBe(reason !== undefined);
    // The check no longer applies once the node has had the guest.
    const ran = {
      ...base,
      ...evidence,
      durable: persistentState(3, 'n2', 'solo'),
      peer_disks: onlyPeer(undefined, 'n1'),
    };
    expect(decidePromotion(ran).kind).toBe('cold');
  });

  test.each([
    ['0:-:none:secondary', 'refuse'],
    ['0:-:none:stopped', 'refuse'],
    ['0:-:unknown:secondary', 'refuse'],
    ['0:-:blank:secondary', 'cold'],
    ['1:n2:outdated:secondary', 'cold'],
  ])('second boot from blank disks with peer state %s: %s', (peer, kind) => {
    const evidence = {
      ...{ me: 'n2', durable: persistentState(1, 'n2', 'clean'), blank_disks: true },
      ...{ engine: status({ generation: 0 }), peer_disks: onlyPeer(nodeState(peer), 'n1') },
    };
    expect(decidePromotion({ ...base, ...evidence }).kind).toBe(kind);
  });

  test('an inconsistent disk prevents a cold start, even on the last owner', () => {
    const engine = status({ half_copies: true });
    const evidence = { ...base, engine, durable: persistentState(5, 'n2', 'clean') };
    const decision = decidePromotion(evidence);
    expect('reason' in decision && decision.reason).toContain('is inconsistent');
    expect(decideScore({ ...evidence, state_writable: true })).toBeNull();
    expect(decidePromotion({ ...evidence, engine: status({}) }).kind).toBe('cold');
  });

  test('a refusal mentions an outdate request only if it covers the current generation', () => {
    const reasonAfter = (outdated_through: number) => {
      const durable = { ...persistentState(4, 'n1', 'outdated'), outdated_through };
      const decision = decidePromotion({ ...base, durable, engine: status({}) });
      return 'reason' in decision ? decision.reason : undefined;
    };
    expect(reasonAfter(4)).toContain('is outdated since generation 4: start n1');
    // The node has since run the guest and handed it over.
    expect(reasonAfter(2)).toContain(
      'may have newer state: start n1, or use kemari force-boot (local state: generation 4, outdated)',
    );
  });

  test('an empty engine is promoted cold exactly when it has a score', () => {
    for (const [one, other] of statePairs()) {
      for (const said of [
        undefined,
        nodeState(formatNodeState(other, 'secondary')),
        nodeState(formatNodeState(other, 'primary')),
      ]) {
        const peer_disks = onlyPeer(said);
        const engine = status({});
        const score = decideScore({ me: 'n1', engine, durable: one, peer_disks, state_writable: true });
        const { kind } = decidePromotion({ ...base, me: 'n1', durable: one, engine, peer_disks });
        expect(kind).toBe(score === null ? 'refuse' : 'cold');
      }
    }
  });

  test('a guest that powered itself off is not brought back by a promote', () => {
    expect(decidePromotion({ ...base, engine: status({ role: 'primary', state: 'ended' }) })).toMatchObject({
      kind: 'refuse',
    });
  });
});

describe('decideMonitor', () => {
  test.each<[EngineView['state'], number, number]>([
    ['protected', 8, 8],
    ['frozen', 8, 8],
    ['solo', 8, 191],
    ['syncing', 8, 191],
    ['ended', 7, 7],
    ['in-sync', 0, 0],
    ['handed-over', 0, 0],
    ['parked', 0, 0],
    ['receiving', 0, 0],
    ['empty', 0, 0],
  ])('%s is %d, and %d to a recurring monitor', (state, code, recurring) => {
    const { role } = engines.find((one) => one.state === state) ?? { role: 'primary' };
    const verdict = decideMonitor({
      phase: 'running',
      engine: status({ role, state }),
      was_promoted: role === 'primary',
      failure: undefined,
    });
    expect(verdict).toMatchObject({ code, recurring });
  });

  test('the first monitor after the demote of a powered-off guest succeeds', () => {
    const engine = status({ role: 'primary', state: 'ended' });
    const ended = { phase: 'running', engine, was_promoted: false, failure: undefined } as const;
    expect(decideMonitor(ended).first).toBeUndefined();
    expect(decideMonitor({ ...ended, is_demoted: true })).toMatchObject({ code: 7, recurring: 7, first: 0 });
  });

  // Pacemaker would wait 80 s for the monitor's cancellation before a promotion.
  test('a secondary is never degraded', () => {
    const engine = status({ role: 'secondary', state: 'empty' });
    const left = { phase: 'running', engine, was_promoted: false, failure: undefined } as const;
    const verdict = decideMonitor({ ...left, sync: 'outdated' });
    expect(verdict).toMatchObject({ code: 0, recurring: 0 });
    expect(verdict.reason).toMatch(/^outdated/);
    expect(Buffer.byteLength(verdict.reason ?? '')).toBeLessThanOrEqual(128);
    for (const sync of ['none', 'protected', 'solo', 'clean'] as const)
      expect(decideMonitor({ ...left, sync })).toMatchObject({ code: 0, recurring: 0 });
    const half = decideMonitor({ ...left, engine: { ...engine, half_copies: true } });
    expect(half).toMatchObject({ code: 0, recurring: 0 });
    expect(half.reason).toContain('is inconsistent');
    expect(Buffer.byteLength(half.reason ?? '')).toBeLessThanOrEqual(128);
  });

  test.each([
    ['primary', 'protected', 8, 191],
    ['secondary', 'in-sync', 0, 0],
  ] as const)('a %s reports a reload error', (role, state, code, recurring) => {
    const engine = status({ role, state });
    const verdict = {
      phase: 'running',
      engine,
      was_promoted: role === 'primary',
      failure: undefined,
    } as const;
    expect(decideMonitor({ ...verdict, unheeded: 'why' })).toEqual({ code, recurring, reason: 'why' });
  });

  test.each(['freeze', 'ack'])('a frozen guest that is paused (%s) is degraded, not failed', (paused_for) => {
    const engine = status({ role: 'primary', state: 'frozen', guest: 'paused', paused_for });
    const verdict = decideMonitor({ phase: 'running', engine, was_promoted: true, failure: undefined });
    expect(verdict).toMatchObject({ code: 8, recurring: 191 });
    expect(verdict.reason).toContain('paused until the peer is back or fenced; run kemari fence-peer');
    expect(Buffer.byteLength(verdict.reason ?? '')).toBeLessThanOrEqual(128);
    // A pause for a checkpoint in flight is brief.
    const waits = status({ role: 'primary', state: 'protected', guest: 'paused', paused_for: 'ack' });
    const well = decideMonitor({ phase: 'running', engine: waits, was_promoted: true, failure: undefined });
    expect(well).toMatchObject({ code: 8, recurring: 8 });
  });

  test.each([
    ['primary', 9],
    ['secondary', 1],
  ] as const)('a %s whose data thread is stuck is %d', (role, code) => {
    const engine = status({
      role,
      state: role === 'primary' ? 'frozen' : 'in-sync',
      data_thread_idle_ms: 15_001,
    });
    const verdict = decideMonitor({
      phase: 'running',
      engine,
      was_promoted: role === 'primary',
      failure: undefined,
    });
    expect(verdict).toMatchObject({ code, recurring: code });
    expect(verdict.reason).toContain('15 s');
  });

  test('a recurring monitor succeeds after the demote while the failure report is pending', () => {
    const lost = { phase: 'lost', engine: undefined, failure: 'gone', report_due: true } as const;
    expect(decideMonitor({ ...lost, was_promoted: false })).toMatchObject({ code: 7, recurring: 0 });
    expect(decideMonitor({ ...lost, was_promoted: true })).toMatchObject({ code: 9, recurring: 9 });
  });

  test.each([
    ['running', true, 9],
    ['running', false, 1],
    ['lost', true, 9],
    ['lost', false, 7],
    ['failed', false, 7],
    ['starting', false, 7],
    ['stopping', true, 7],
  ] as const)('no engine while %s, promoted %s: %d', (phase, was_promoted, code) => {
    expect(decideMonitor({ phase, engine: undefined, was_promoted, failure: undefined })).toMatchObject({
      code,
    });
  });
});
