import { describe, expect, test } from 'vitest';
import {
  canCheckGuest,
  isGuestFailure,
  OutputFlow,
  type Flow,
} from '../../../src/supervisor/health/output-flow.js';
import { engines } from '../../fixtures/evidence.js';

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
