import { describe, expect, test } from 'vitest';
import {
  canCheckGuest,
  isGuestFailure,
  OutputFlow,
  type Flow,
  type OutputSample,
} from '../../../src/supervisor/health/output-flow.js';
import { engines, ZERO_TOTALS } from '../../fixtures/evidence.js';

const flow = (change: Partial<Flow> = {}): Flow => ({
  flowing_ms: 60_000,
  braked: false,
  generation: 3,
  ...change,
});

describe('a failed health check', () => {
  test('counts if output flowed throughout', () => {
    expect(isGuestFailure(flow(), flow({ flowing_ms: 65_000 }), 5000)).toBe(true);
  });

  test.each<[string, Flow, Flow]>([
    ['output is suspended now', flow(), flow({ flowing_ms: null })],
    ['output was suspended at the start', flow({ flowing_ms: null }), flow()],
    ['output was suspended during the check', flow(), flow({ flowing_ms: 4000 })],
    ['output was suspended just before the check', flow({ flowing_ms: 100 }), flow({ flowing_ms: 5100 })],
    ['the guest was throttled', flow({ braked: true }), flow()],
    ['the guest is throttled', flow(), flow({ braked: true })],
    ['the generation changed', flow(), flow({ generation: 4 })],
  ])('is ignored if %s', (_, before, after) => {
    expect(isGuestFailure(before, after, 5000)).toBe(false);
  });

  test('never counts if the guest was unreachable, whatever its duration', () => {
    for (const flowing_ms of [null, 0, 1, 3000, 1e6])
      for (const braked of [false, true])
        for (const took of [0, 1, 5000, 1e6]) {
          const one = flow({ flowing_ms, braked });
          if (isGuestFailure(one, one, took)) {
            expect(canCheckGuest(one)).toBe(true);
            expect(flowing_ms).toBeGreaterThan(took);
          }
        }
  });
});

test('the flow time resets in every state that suspends output', () => {
  for (const { state } of engines) {
    const seen = new OutputFlow();
    seen.see('solo', 1000);
    seen.see(state, 2000);
    const flows = ['solo', 'syncing', 'protected'].includes(state);
    expect([state, seen.flowingMs(3000)]).toEqual([state, flows ? 2000 : null]);
    seen.see('protected', 4000);
    expect(seen.flowingMs(5000)).toBe(flows ? 4000 : 1000);
  }
  expect(new OutputFlow().flowingMs(1)).toBeNull();
});

describe('output in the state protected', () => {
  const tuning = { sync_mode: 'adaptive', interval_ms: 2000, latency_budget_ms: 10 } as const;
  const quiet: OutputSample = {
    ...{ paused_for: null, held_packets: 0, released_packets: 0, checkpoints: 0, ack_wait_ms: 0 },
    ...{ disks_wait_ms: 0, disks_refuse: false, totals: ZERO_TOTALS, tuning },
  };
  const releases = (releases: number, each_ms: number) => ({
    checkpoints: releases,
    totals: { ...ZERO_TOTALS, releases, output_delay_us: releases * each_ms * 1000 },
  });
  /** Whether a check that fails after 5 s counts, with one sample a second. */
  function counts(sampleAt: (second: number) => Partial<OutputSample>): boolean {
    const seen = new OutputFlow();
    seen.see('protected', -60_000);
    for (let second = 0; second <= 5; second += 1)
      seen.sample({ ...quiet, ...sampleAt(second) }, second * 1000);
    return isGuestFailure(flow(), flow({ flowing_ms: seen.flowingMs(5000) }), 5000);
  }
  type Case = [string, (second: number) => Partial<OutputSample>];

  test.each<Case>([
    ['packets wait for an ack', () => ({ held_packets: 3 })],
    ['the guest waits at its epoch limit', () => ({ paused_for: 'epoch' })],
    ['a wait ended during the check', (second) => (second < 3 ? { held_packets: 1 } : { checkpoints: 1 })],
    ['each checkpoint is slow', (second) => ({ held_packets: 1, ...releases(second, 1500) })],
    ['the link became slow late in the check', (second) => (second < 5 ? {} : { ack_wait_ms: 900 })],
    [
      'one slow ack is among many fast ones',
      (second) => ({ ...releases(40 * second, 60), ack_wait_ms: second === 2 ? 1500 : 20 }),
    ],
    ['a disk has stalled', () => ({ disks_wait_ms: 25_000 })],
    ['a disk is full', () => ({ disks_refuse: true })],
  ])('is delayed if %s', (_, sampleAt) => {
    expect(counts(sampleAt)).toBe(false);
  });

  test.each<Case>([
    ['the guest is silent', () => ({})],
    [
      'the guest is busy',
      (second) => ({ held_packets: 50, ack_wait_ms: 30, disks_wait_ms: 20, ...releases(40 * second, 30) }),
    ],
    [
      'commit=sync pauses the guest at each checkpoint',
      (checkpoints) => ({ paused_for: 'ack', checkpoints }),
    ],
    [
      'the operator chose long intervals',
      (second) => ({
        held_packets: 1,
        ...releases(second >> 1, 2000),
        tuning: { ...tuning, sync_mode: 'interval' },
      }),
    ],
  ])('flows if %s', (_, sampleAt) => {
    expect(counts(sampleAt)).toBe(true);
  });
});
