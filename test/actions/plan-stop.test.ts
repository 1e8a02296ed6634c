import { expect, test } from 'vitest';
import { planStop, shutdownTime } from '../../src/actions/plan-stop.js';
import { limits } from '../../src/common/limits.js';

test('every plan reserves time for SIGKILL after the graceful steps', () => {
  for (let budget = 100; budget < 700_000; budget = Math.ceil(budget * 1.1)) {
    const plan = planStop(budget);
    const left = budget - plan.kill_at_ms;
    expect(left).toBeGreaterThan(Math.min(limits.kill_ms, budget / 3) - 1);
    expect(plan.graceful_until_ms).toBeLessThan(plan.kill_at_ms);
    // Time remains for updating the node attributes.
    expect(plan.exit_until_ms).toBeGreaterThan(plan.kill_at_ms);
    expect(budget - plan.exit_until_ms).toBeGreaterThanOrEqual(left / 4);
    expect(plan.restart_ms).toBeLessThan(plan.graceful_until_ms);
    const shutdown = shutdownTime(plan, plan.graceful_until_ms - plan.restart_ms);
    expect(plan.restart_ms + shutdown + plan.supervisor_ms).toBeLessThanOrEqual(plan.graceful_until_ms);
  }
});

test.each([
  [117_000, 86_000, 30_000],
  [57_000, 26_000, 12_666],
  [9_000, 0, 1_500],
])(
  'a budget of %i ms gives %i ms to the shutdown and %i ms to a supervisor restart',
  (budget, shutdown, revive) => {
    const plan = planStop(budget);
    expect(shutdownTime(plan, plan.graceful_until_ms)).toBe(shutdown);
    expect(Math.floor(plan.restart_ms)).toBe(revive);
  },
);
