import { expect, test, vi } from 'vitest';
import { monotonic } from '../../../src/common/clock.js';
import { limits } from '../../../src/common/limits.js';
import { HungPrimary } from '../../../src/supervisor/fencing/end-hung-primary.js';
import { StallWatch, type StallFinding } from '../../../src/supervisor/health/stall-watch.js';
import { Store } from '../../../src/supervisor/model/store.js';
import { status } from '../../fixtures/evidence.js';

vi.mock('../../../src/common/clock.js');
vi.mock('../../../src/pacemaker/hang-threshold.js', () => ({
  readHangThreshold: () => Promise.resolve(1000),
}));

const ENGINE = status({ state: 'protected', generation: 3, peer: { ...status({}).peer, connected: true } });

interface World {
  readonly store: Store;
  readonly offers: Map<string, string>;
  finding: StallFinding;
  now: number;
}

test.for<[string, (world: World) => unknown, 'killed' | 'reported' | 'withdrawn']>([
  ['the secondary offers to take over', () => undefined, 'killed'],
  ['the secondary makes no offer', ({ offers }) => offers.delete('n2'), 'reported'],
  ['the offer answers an earlier report', ({ offers }) => offers.set('n2', '3:1000:old'), 'reported'],
  [
    'only another node makes the offer',
    ({ offers }) => offers.set('n3', offers.get('n2') ?? '').delete('n2'),
    'reported',
  ],
  ['the offer is late, but in time', (world) => (world.now += limits.hang_report_ms - 1), 'killed'],
  ['the report has expired', (world) => (world.now += limits.hang_report_ms), 'reported'],
  [
    'a thread is at work again',
    (world) => (world.finding = { ...world.finding, hang: undefined }),
    'reported',
  ],
  [
    'the engine recovers',
    (world) => (world.finding = { engine: ENGINE, is_suspect: false, hang: undefined }),
    'withdrawn',
  ],
  ['a demote begins', ({ store }) => store.begin('demote'), 'withdrawn'],
  [
    'a demote follows a monitor that got no answer',
    ({ store }) => {
      store.update({ is_engine_hung: true });
      store.begin('demote');
    },
    'killed',
  ],
  [
    'a fencing step has seen the link fail',
    ({ store }) => {
      store.update({ link_down_at: 0 });
    },
    'withdrawn',
  ],
])('what becomes of a hung primary if %s', async ([, meanwhile, expected]) => {
  const store = new Store();
  store.update({ phase: 'running' });
  const finding = { engine: ENGINE, is_suspect: true, hang: 'engine' } as const;
  const world: World = { store, offers: new Map(), finding, now: 0 };
  vi.mocked(monotonic).mockImplementation(() => world.now);
  vi.spyOn(StallWatch.prototype, 'check').mockImplementation(() => Promise.resolve(world.finding));
  const killHung = vi.fn();
  const primary = new HungPrimary({
    store,
    state: { local: { session: {}, wasPromoted: true }, isProtectionOff: false, killHung },
    stateStore: { known: () => ({ generation: 3 }) },
    cluster: { attribute: () => Promise.resolve(world.offers) },
    log: { warn: vi.fn() },
  } as never);
  await primary.step();
  expect(store.model.hang_report).toMatch(/^3:1000:/);
  world.offers.set('n2', store.model.hang_report ?? '');
  meanwhile(world);
  await primary.step();
  const outcome = store.model.hang_report === null ? 'withdrawn' : 'reported';
  expect(killHung.mock.calls.length > 0 ? 'killed' : outcome).toBe(expected);
});
