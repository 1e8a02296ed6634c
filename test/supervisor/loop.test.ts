import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { limits } from '../../src/common/limits.js';
import type { EngineState } from '../../src/engine/messages.js';
import { formatToken } from '../../src/fencing/outdate-token.js';
import { FakeNode, UUID } from './fake-node.js';

vi.mock('execa', () => ({ execa: vi.fn() }));
vi.mock('../../src/pacemaker/dc-query.js');
vi.mock('../../src/common/clock.js', () => ({ monotonic: () => Date.now(), wallClock: () => Date.now() }));
vi.mock('node:timers/promises', () => ({
  setTimeout: (ms: number) => new Promise((resolve) => setTimeout(resolve, ms)),
  setImmediate: () => Promise.resolve(),
}));
vi.mock('node:fs/promises', async (original) => (await import('./fake-files.js')).noFiles(await original()));

const [SCORE, STATUS, STATE] = ['master-vm1', 'kemari-vm1', 'kemari-vm1-disk'];
const wait = (ms: number) => vi.advanceTimersByTimeAsync(ms);

/** A node that has been in this state for a while. Its lists of calls and writes are empty. */
async function steady(state: EngineState): Promise<FakeNode> {
  const node = new FakeNode(state);
  await wait(20_000);
  [node.cluster.calls, node.cluster.writes] = [[], []];
  return node;
}

const writes = ({ cluster }: FakeNode) => cluster.writes.map(({ text }) => text);
const cibWrites = ({ cluster }: FakeNode) =>
  cluster.writes.filter((one) => !one.is_private).map(({ text }) => text);

beforeEach(() => vi.useFakeTimers());
afterEach(() => {
  vi.clearAllTimers();
  vi.useRealTimers();
});

describe('the attributes', () => {
  test('a start ends only when the score is set', async () => {
    const { supervisor, cluster } = new FakeNode('protected');
    const status = () => supervisor.perform({ v: 1, id: 1, command: 'status', probe: false });
    await wait(5);
    expect([await status(), cluster.own(SCORE)]).toMatchObject([{ phase: 'starting' }, undefined]);
    await wait(10);
    expect([await status(), cluster.own(SCORE)]).toMatchObject([{ phase: 'running' }, '10000']);
  });

  test.for([
    ['protected', '10000', 'protected', '1:n1:protected:primary'],
    ['in-sync', '100', 'in sync, disks out of reach', '1:n2:protected:replica'],
    ['empty', '-INFINITY', 'outdated', '1:n2:outdated:secondary'],
  ] as const)('a node that stays %s writes nothing more', async ([state, ...values]) => {
    const node = await steady(state);
    await wait(70_000);
    expect([SCORE, STATUS, STATE].map((name) => node.cluster.own(name))).toEqual(values);
    expect(writes(node)).toEqual([]);
  });

  test('an engine failure removes the score first, and a replica reports it once', async () => {
    const node = await steady('in-sync');
    node.killEngine();
    await wait(10);
    expect(writes(node)[0]).toBe(`${SCORE}=`);
    await wait(60_000);
    expect(node.cluster.own('kemari-failure-vm1')).toMatch(/: QEMU exited$/);
    expect(node.cluster.calls.filter((call) => call === 'crm_resource')).toHaveLength(1);
  });

  test('a switchover removes the score before the guest stops, and no other change restores it', async () => {
    const node = await steady('protected');
    const request = { v: 1, id: 1, command: 'demote', timeout_ms: 60_000, shutdown_ms: 0 } as const;
    const demoted = node.supervisor.perform(request);
    await wait(5);
    node.store.update({ host_warning: 'too hot', top_score_need: 'urgent' });
    await wait(1000);
    await demoted;
    expect(node.scoreAtDemote).toBeUndefined();
    expect(writes(node).filter((text) => text.startsWith(SCORE))).toEqual([`${SCORE}=`, `${SCORE}=100`]);
  });

  test.for([0, 15_000])(
    'the demote after a failed promote renews the score, with a hold of %i ms',
    async (hold_ms) => {
      const node = await steady('in-sync');
      node.store.holdCibWrites(hold_ms);
      node.store.update({ has_promotion_failed: true });
      await node.supervisor.perform({ v: 1, id: 1, command: 'demote', timeout_ms: 60_000, shutdown_ms: 0 });
      await wait(limits.promote_again_ms + 100);
      expect(writes(node)).toEqual([`${SCORE}=`, `${SCORE}=100`]);
    },
  );

  test.for(['a probe', 'the verification'])(
    '%s restores what a restart of Pacemaker has dropped',
    async (by) => {
      const node = await steady('protected');
      node.enter('protected', { half_copies: true });
      await wait(100);
      const values = () =>
        [...node.cluster.attributes]
          .filter(([, byNode]) => byNode.size > 0)
          .map(([name, byNode]) => `${name}=${byNode.get('n1')}`)
          .sort();
      const before = values();
      expect(before).toContain('kemari-inconsistent-vm1=true');
      node.cluster.attributes.clear();
      if (by === 'a probe') void node.supervisor.perform({ v: 1, id: 1, command: 'status', probe: true });
      await wait(by === 'a probe' ? 100 : 2 * limits.verify_ms);
      expect(values()).toEqual(before);
    },
  );

  test('a stop deletes them, except for the history', async () => {
    const node = await steady('in-sync');
    const stopped = node.supervisor.perform({ v: 1, id: 1, command: 'stop', shutdown_ms: 0 });
    await wait(1000);
    await stopped;
    const remaining = [...node.cluster.attributes].filter(([, byNode]) => byNode.size > 0);
    expect(remaining.map(([name]) => name)).toEqual(['kemari.history.vm1']);
  });
});

describe('the hold on CIB writes', () => {
  async function held(): Promise<FakeNode> {
    const node = await steady('protected');
    node.store.holdCibWrites(15_000);
    node.enter('solo', { generation: 2 });
    await wait(5000);
    return node;
  }

  test('delays the attributes and the maintenance of the CIB, but not the private attributes', async () => {
    const node = await held();
    await wait(9900);
    expect(cibWrites(node)).toEqual([]);
    expect(node.cluster.calls).not.toContain('cibadmin configuration');
    expect(node.cluster.own(STATE)).toBe('2:n1:solo:primary');
    await wait(1200);
    expect(
      cibWrites(node)
        .map((text) => text.replace(/ since .*/, ''))
        .sort(),
    ).toEqual(['kemari-generation-vm1=2', 'kemari-protection-vm1=unprotected', `${STATUS}=solo`]);
    expect(node.cluster.calls).toContain('cibadmin configuration');
  });

  test('keeps the monitor from reporting a degraded result', async () => {
    const node = await held();
    const status = () => node.supervisor.perform({ v: 1, id: 1, command: 'status', probe: false });
    expect(await status()).toMatchObject({ monitor: { recurring: 8 } });
    await wait(10_000);
    expect(await status()).toMatchObject({ monitor: { recurring: 191 } });
  });

  test.for<[string, (node: FakeNode) => void, string]>([
    [
      'an engine failure',
      (node) => {
        node.killEngine();
      },
      `${SCORE}=`,
    ],
    [
      'a new replica',
      (node) => {
        node.enter('syncing');
      },
      `${STATUS}=syncing 0%`,
    ],
    [
      'a constraint that would move the only copy',
      (node) => {
        node.store.update({ top_score_need: 'urgent' });
      },
      `${SCORE}=1000000`,
    ],
  ])('does not delay the answer to %s', async ([, act, expected]) => {
    const node = await held();
    act(node);
    await wait(20);
    expect(cibWrites(node)).toContain(expected);
  });

  test('does not delay the removal of the score of a blocked promotion', async () => {
    const node = await steady('in-sync');
    node.store.holdCibWrites(15_000);
    node.store.update({ blocked_at: Date.now() });
    await wait(20);
    expect(cibWrites(node)).toEqual([`${SCORE}=-INFINITY`]);
  });
});

describe('the schedule', () => {
  test('a protected primary runs few tools', async () => {
    const { cluster } = await steady('protected');
    await wait(300_000);
    expect(cluster.calls.filter((call) => call.endsWith(SCORE))).toHaveLength(5);
    // Ten verifications, ten searches for degraded entries, four checks of the settings, nine of the next start, and five
    // exchanges of the history.
    expect(cluster.calls.length).toBeLessThanOrEqual(38);
  });

  test('a frozen primary polls quickly for 30 s, and then once a second', async () => {
    const node = await steady('protected');
    const pollsIn = async (ms: number) => {
      node.cluster.calls = [];
      await wait(ms);
      return node.cluster.calls.filter((call) => call === 'crm_node').length;
    };
    node.cluster.is_quorate = false;
    node.enter('frozen');
    expect(await pollsIn(10_000)).toBeGreaterThan(30);
    await wait(21_000);
    expect(await pollsIn(10_000)).toBeLessThanOrEqual(11);
  });

  test.for(['request', 'constraint'])(
    'a disconnected replica queries the DC only when it sees a %s',
    async (sign) => {
      const node = await steady('in-sync');
      const { cluster } = node;
      node.disconnect();
      await wait(5000);
      expect(cluster.calls.filter((call) => call === 'cibadmin local').length).toBeGreaterThanOrEqual(5);
      expect(cluster.calls.filter((call) => call === 'cibadmin' || call === 'crm_node')).toEqual([]);
      if (sign === 'constraint') cluster.has_constraint = true;
      else cluster.set('kemari-ask-vm1', 'n2', formatToken({ through: 0, engine_id: UUID }));
      await wait(limits.tick_ms + 100);
      expect(cluster.calls).toEqual(expect.arrayContaining(['cibadmin', 'crm_node']));
    },
  );

  test('a stream of CIB changes neither postpones nor multiplies the check of the settings', async () => {
    const node = await steady('protected');
    for (let mtime_ms = 0; mtime_ms < 9; mtime_ms += 1) {
      node.store.update({ cib_change: { at: Date.now(), mtime_ms } });
      await wait(1000);
    }
    expect(node.cluster.calls.filter((call) => call === 'cibadmin configuration')).toHaveLength(2);
  });

  test('a burst of engine events shares one query of the peers', async () => {
    const node = await steady('empty');
    for (let count = 0; count < 10; count += 1) node.enter('empty');
    await wait(400);
    expect(node.cluster.calls.filter((call) => call.endsWith(STATE)).length).toBeLessThanOrEqual(1);
  });

  test('a hung CIB manager delays no attribute', async () => {
    const node = await steady('protected');
    node.cluster.hung = 'cibadmin';
    node.enter('solo', { generation: 2 });
    node.store.update({ cib_change: { at: Date.now(), mtime_ms: 1 } });
    await wait(limits.tick_ms);
    node.killEngine();
    await wait(10);
    expect(node.cluster.own(SCORE)).toBeUndefined();
  });
});
