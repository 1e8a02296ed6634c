import { expect, test } from 'vitest';
import { initialModel, type Model, type Observation } from '../../../src/supervisor/model/model.js';
import { SCHEDULE, type Job } from '../../../src/supervisor/model/schedule.js';

/** The seconds at which a job runs for the first five times, if the model stays the same from time 0. */
function runs(job: Job, change: Partial<Model>): number[] {
  const model: Model = { ...initialModel(0), phase: 'running', has_initial_score: true, ...change };
  const times: number[] = [];
  for (let now = 0, last = -Infinity; now < 1_000_000 && times.length < 5; now += 50) {
    if (SCHEDULE[job](model, { began_at: last, ended_at: last }, now) > now) continue;
    times.push((last = now) / 1000);
  }
  return times;
}

const replica = (connected: boolean) =>
  ({ engine: { state: 'in-sync', peer: { connected } } }) as Observation;
const PROTECTED = { engine: { state: 'protected', data_thread_idle_ms: 0 } } as Observation;
const SLOW = { engine: { state: 'protected', data_thread_idle_ms: 400 }, seen_at: 0 } as Observation;
const SOLO = { engine: { state: 'solo' } } as Observation;
const ALONE = { failover_while_busy: true, observation: replica(false) };

test.for<[number | undefined, number]>([
  [undefined, 6000],
  [5000, 5250],
])(
  'with busy_at=%s, supervisors whose polls have ended at different times poll together',
  ([busy_at, due]) => {
    const model: Model = { ...initialModel(0), phase: 'running', ...ALONE, busy_at };
    const dueAfter = (ended_at: number) => SCHEDULE.busy(model, { began_at: 5000, ended_at }, ended_at);
    expect([5020, 5090, 5120].map(dueAfter)).toEqual([due, due, due]);
  },
);

test('a slow poll for a busy Pacemaker is followed by a pause of the same length', () => {
  const model: Model = { ...initialModel(0), phase: 'running', ...ALONE, busy_at: 5000 };
  expect(SCHEDULE.busy(model, { began_at: 5000, ended_at: 5240 }, 5240)).toBe(5500);
});

test.for<[Job, Partial<Model>, number[]]>([
  ['tick', {}, [1, 2, 3, 4, 5]],
  ['verify', { phase: 'lost' }, [30, 60, 90, 120, 150]],
  ['fencing', {}, []],
  ['fencing', { fencing: 'waiting', link_down_at: -29_400 }, [0, 0.25, 0.5, 1.5, 2.5]],
  ['hung_primary', ALONE, []],
  ['hung_primary', { observation: PROTECTED }, [0, 1, 2, 3, 4]],
  ['hung_primary', { observation: PROTECTED, witness: '{}', protected_at: 0 }, [0, 0.55, 1.1, 1.65, 2.2]],
  [
    'hung_primary',
    { observation: { ...PROTECTED, seen_at: 1000 }, witness: '{}', protected_at: 0 },
    [0, 1.55, 2.1, 2.65, 3.2],
  ],
  ['hung_primary', { observation: SLOW, witness: '{}', protected_at: 0 }, [0, 0.25, 0.5, 0.75, 1]],
  ['hung_primary', { is_stall_suspected: true }, [0, 0.1, 0.2, 0.3, 0.4]],
  ['takeover', { observation: replica(true) }, []],
  ['takeover', ALONE, [0, 1, 2, 3, 4]],
  ['takeover', { ...ALONE, witness: '{}', link_down_at: -2800 }, [0, 0.1, 1.1, 2.1, 3.1]],
  ['takeover', { ...ALONE, cib_held_until: 15_000 }, [15, 16, 17, 18, 19]],
  ['blocked', { blocked_at: 0 }, [0.25, 0.5, 0.75, 1, 1.25]],
  ['busy', { ...ALONE, failover_while_busy: false }, []],
  ['busy', { ...ALONE, operations: ['promote'] }, []],
  ['busy', { ...ALONE, observation: replica(true) }, []],
  ['busy', ALONE, [0, 1, 2, 3, 4]],
  ['busy', { ...ALONE, busy_at: 0 }, [0, 0.25, 0.5, 0.75, 1]],
  ['busy', { ...ALONE, busy_at: 0, observation: SOLO }, []],
  ['busy', { ...ALONE, busy_at: 0, observation: SOLO, unfenced: { node: 'n2', at: 0 } }, [0, 1, 2, 3, 4]],
  ['unpromoted', ALONE, []],
  ['unpromoted', { observation: { ...replica(false), resumed_at: 0 } }, [5, 10, 15, 20, 25]],
  ['announce', { unfenced: { node: 'n2', at: 0 } }, [2, 4, 6, 8, 10]],
  ['announce', { unfenced: { node: 'n2', at: 700 } }, [2, 4, 6, 8, 10]],
  ['announce', {}, []],
  ['report', { report_at: 0 }, [0, 0.2, 0.4, 0.6, 0.8]],
  ['report', { report_at: null }, []],
  ['arming', {}, []],
  ['arming', { arming_at: -4200 }, [0, 0.35, 0.7, 3.7, 6.7]],
  ['network', { port_trouble: { at: -8000, due: 0, is_fault: true } }, [0, 1, 4, 7, 10]],
  ['network', { port_trouble: { at: -8000, due: 0, is_fault: false } }, [0, 1, 16, 31, 46]],
  ['settings', {}, [0, 30, 60, 90, 120]],
  ['settings', { settings_changed_at: -25_000 }, [0, 2, 4, 34, 64]],
  ['settings', { observation: SOLO }, [0, 10, 20, 30, 40]],
  ['settings', { observation: SOLO, cib_held_until: 15_000 }, [0, 15, 25, 35, 45]],
  ['settings', { operations: ['promote'] }, []],
  ['cib_settings', {}, [5, 15, 35, 75, 155]],
  ['cib_settings', { started_at: -1_000_000 }, [0, 300, 600, 900]],
  ['cib_settings', { started_at: -1_000_000, cib_change: { at: 0, mtime_ms: 1 } }, [0, 5, 15, 35, 75]],
  ['cib_settings', { cib_held_until: 15_000 }, [15, 35, 75, 155, 315]],
  ['probe_record', { probed_at: undefined }, []],
  ['history', {}, [2, 62, 122, 182, 242]],
  ['history', { history_at: 0, cib_held_until: 15_000 }, [15, 75, 135, 195, 255]],
  ['history', { history_at: 0, unfenced: { node: 'n1', at: 0 } }, [15, 75, 135, 195, 255]],
  ['history', { history_at: 0, operations: ['promote'] }, []],
  ['degraded', { protected_at: 0 }, [10, 40, 70, 100, 130]],
  ['degraded', { protected_at: 0, operations: ['demote'] }, []],
])('%s with %j runs at %j', ([job, change, expected]) => {
  expect(runs(job, change)).toEqual(expected);
});

test.for([
  [100, 5000],
  [500, 15_000],
  [4000, 30_000],
] as const)(
  'a read of the configuration that takes %d ms is followed by a pause of %d ms',
  ([duration_ms, pause_ms]) => {
    const model: Model = { ...initialModel(0), phase: 'running', cib_change: { at: 9000, mtime_ms: 1 } };
    const ended_at = 9000 + duration_ms;
    expect(SCHEDULE.cib_settings(model, { began_at: 9000, ended_at }, ended_at)).toBe(ended_at + pause_ms);
  },
);
