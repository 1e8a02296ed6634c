import { describe, expect, test } from 'vitest';
import { decideScore } from '../../src/fencing/promotion/score.js';
import { formatNodeState, parseNodeState } from '../../src/state/attribute.js';
import type { DurableState } from '../../src/state/durable-state.js';
import { durableAfter, durableAtStop, type EngineView } from '../../src/state/durable-transition.js';
import { allStates, persistentState, engines, onlyPeer, nodeState } from '../fixtures/evidence.js';

describe('persistent state transitions', () => {
  test('the generation decreases only if the running guest never started it', () => {
    for (const durable of allStates) {
      for (const engine of engines) {
        for (const generation of [0, 1, 2, 3]) {
          const after = durableAfter(durable, { ...engine, generation }, 'n1', 'n2');
          const hasReplica = ['syncing', 'protected', 'frozen'].includes(engine.state);
          if (hasReplica) expect(after.generation).toBe(generation);
          else expect(after.generation).toBeGreaterThanOrEqual(durable.generation);
          expect(durableAtStop(after, { ...engine, generation }).generation).toBe(after.generation);
        }
      }
    }
  });

  test('a node with a complete or partial replica cannot boot alone after a stop or crash', () => {
    for (const durable of allStates.filter(({ sync }) => sync !== 'none')) {
      for (const state of ['receiving', 'in-sync', 'handed-over'] as const) {
        const view: EngineView = { role: 'secondary', state, generation: 3 };
        const after = durableAfter(durable, view, 'n1', 'n2');
        const engine = { role: 'secondary', state: 'empty' } as const;
        for (const left of [after, durableAtStop(after, view), durableAtStop(after, undefined)]) {
          expect(
            decideScore({
              me: 'n1',
              engine,
              durable: left,
              peer_disks: onlyPeer(undefined),
              state_writable: true,
            }),
          ).toBeNull();
        }
      }
    }
  });

  test('a guest that ran without a replica may boot alone after a stop', () => {
    const view: EngineView = { role: 'primary', state: 'solo', generation: 3 };
    const after = durableAtStop(durableAfter(persistentState(3, 'n1', 'protected'), view, 'n1', 'n2'), view);
    expect(after).toMatchObject({ sync: 'clean', owner: 'n1', generation: 3 });
  });

  test('a guest that had a replica, or may have had one, never boots alone after a stop or a crash', () => {
    const empty = { role: 'secondary', state: 'empty' } as const;
    for (const durable of allStates) {
      for (const state of ['syncing', 'protected', 'frozen'] as const) {
        for (const generation of [0, 1, 2, 3]) {
          const view: EngineView = { role: 'primary', state, generation };
          const after = durableAfter(durable, view, 'n1', 'n2');
          expect(after).toMatchObject({ owner: 'n1', role: 'primary', sync: 'protected' });
          // The stop may arrive before state.json reflects the engine state.
          const stops = [durableAtStop(durable, view), durableAtStop(after, view)];
          for (const left of [after, durableAtStop(after, undefined), ...stops]) {
            expect(left.sync).toBe('protected');
            expect(
              decideScore({
                me: 'n1',
                engine: empty,
                durable: left,
                peer_disks: onlyPeer(undefined),
                state_writable: true,
              }),
            ).toBeNull();
          }
        }
      }
    }
  });

  test.each<[string, DurableState, EngineView['state'], number, Partial<DurableState>]>([
    [
      'the initial sync starts',
      persistentState(5, 'n1', 'solo'),
      'syncing',
      5,
      { generation: 5, sync: 'protected' },
    ],
    [
      'the replica is abandoned',
      persistentState(5, 'n1', 'protected'),
      'solo',
      5,
      { generation: 5, sync: 'solo' },
    ],
    [
      'its first ack is lost',
      persistentState(5, 'n1', 'solo'),
      'frozen',
      5,
      { generation: 5, sync: 'protected' },
    ],
    [
      'solo was persisted but not executed, link up',
      persistentState(5, 'n1', 'solo'),
      'protected',
      4,
      { generation: 4, owner: 'n1', sync: 'protected' },
    ],
    [
      'solo was persisted but not executed, link down',
      persistentState(5, 'n1', 'solo'),
      'frozen',
      4,
      { generation: 4, owner: 'n1', sync: 'protected' },
    ],
    [
      'a promotion was persisted but not executed',
      persistentState(5, 'n1', 'solo'),
      'in-sync',
      4,
      { generation: 5, owner: 'n2', role: 'secondary', sync: 'protected' },
    ],
    [
      'a promotion that came late',
      persistentState(5, 'n2', 'protected'),
      'solo',
      5,
      { generation: 5, owner: 'n1', role: 'primary', sync: 'solo' },
    ],
    [
      'a solo of an older generation',
      persistentState(5, 'n2', 'protected'),
      'solo',
      4,
      persistentState(5, 'n2', 'protected'),
    ],
  ])('%s', (_, durable, state, generation, after) => {
    const role = engines.find((one) => one.state === state)?.role ?? 'primary';
    expect(durableAfter(durable, { role, state, generation }, 'n1', 'n2')).toMatchObject(after);
  });

  test('a primary that died during the initial sync cold-starts once both nodes are online', () => {
    const empty = { role: 'secondary', state: 'empty' } as const;
    const lost: EngineView = { role: 'primary', state: 'syncing', generation: 3 };
    const one = durableAtStop(durableAfter(persistentState(3, 'n1', 'solo'), lost, 'n1', 'n2'), undefined);
    for (const before of [
      persistentState(0, null, 'none'),
      persistentState(2, 'n2', 'solo'),
      persistentState(2, 'n1', 'outdated'),
    ]) {
      for (const state of ['receiving', 'in-sync'] as const) {
        const view: EngineView = { role: 'secondary', state, generation: 3 };
        const other = durableAtStop(durableAfter(before, view, 'n2', 'n1'), undefined);
        const seen = (left: DurableState) => nodeState(formatNodeState(left, 'secondary'));
        expect(
          decideScore({
            me: 'n1',
            engine: empty,
            durable: one,
            peer_disks: onlyPeer(seen(other)),
            state_writable: true,
          }),
        ).toBe(10);
        const score = decideScore({
          me: 'n2',
          engine: empty,
          durable: other,
          peer_disks: onlyPeer(seen(one)),
          state_writable: true,
        });
        expect(score).toBe(state === 'in-sync' ? 5 : null);
      }
    }
  });

  test('a stop of an empty engine keeps the right to boot', () => {
    const durable = persistentState(5, 'n1', 'clean');
    expect(durableAtStop(durable, { role: 'secondary', state: 'empty', generation: 0 })).toBe(durable);
  });

  test('the node state attribute round-trips, and malformed values are rejected', () => {
    for (const durable of allStates) {
      const { generation, owner, sync } = durable;
      expect(parseNodeState(formatNodeState(durable, 'primary'))).toEqual({
        generation,
        owner,
        sync,
        role: 'primary',
      });
    }
    for (const text of [
      undefined,
      '',
      '1',
      '1:n1:solo',
      '-1:n1:solo:primary',
      '1:n1:solo:primary:x',
      'x:n1:solo:primary',
    ]) {
      expect(parseNodeState(text)).toBeUndefined();
    }
  });
});
