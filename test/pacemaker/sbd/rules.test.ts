import { readFile } from 'node:fs/promises';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { repairSteps, sbdHazards } from '../../../src/pacemaker/sbd/repair.js';
import { sbdTimersOf, type SbdTimers } from '../../../src/pacemaker/sbd/rules.js';
import { afterStep, anyTimers, DEFAULTS, namesOfBroken, THREE_NODES } from './timers.js';

const SOUND: SbdTimers = {
  ...DEFAULTS,
  device_ms: 3000,
  sync_ms: 8000,
  watchdog_ms: 10_000,
  wait_ms: 40_000,
};

test.for<[Partial<SbdTimers>, string[]]>([
  [{}, []],
  [{ sync_ms: 10_999 }, []],
  [{ sync_ms: 11_000 }, ['trust']],
  [{ token_ms: 1000, consensus_ms: 1200, sync_ms: 3900 }, []],
  [{ token_ms: 1000, consensus_ms: 1200, sync_ms: 3899 }, ['vote']],
  [{ token_ms: 4000, consensus_ms: 5000 }, []],
  [{ token_ms: 4001, consensus_ms: 5000 }, ['survival']],
  [{ device_ms: 6000 }, ['survival']],
  [{ wait_ms: 29_600 }, []],
  [{ wait_ms: 29_000 }, ['reset']],
  [{ wait_ms: 9000 }, ['start', 'reset']],
  [{ wait_ms: 0 }, []],
  [{ wait_ms: 61_000 }, ['limit']],
  [{ ...THREE_NODES, wait_ms: 24_000 }, []],
  [{ ...THREE_NODES, watchdog_ms: 5000, wait_ms: 10_000 }, ['survival', 'reset']],
])('timers with %o break %o', ([timers, rules]) => {
  expect(namesOfBroken({ ...SOUND, ...timers })).toEqual(rules);
});

test('a hazard tells whether the survivor can reset', () => {
  expect(
    sbdHazards({ ...SOUND, watchdog_ms: 7000, sync_ms: 5000, wait_ms: 14_000 }, 'fencing'),
  ).toMatchObject([
    { rule: 'survival', resets_survivor: true },
    {
      ...{ rule: 'reset', resets_survivor: false },
      reason: expect.stringMatching(/^fencing-watchdog-timeout \(14 s\) .* 23.6 s /) as string,
      next_step: expect.stringMatching(
        /^pcs property set fencing-watchdog-timeout=25; .*TIMEOUT=8 /,
      ) as string,
    },
  ]);
});

test("a negative stonith-watchdog-timeout is twice the watchdog timeout in Pacemaker's environment", () => {
  const timeouts = { prefix: 'stonith', wait_ms: 'auto', limit_ms: 60_000 } as const;
  const cmap = new Map([['quorum.device.model', 'net']]);
  expect(sbdTimersOf(cmap, timeouts, { watchdog_ms: 5000, pacemaker_watchdog_ms: 0 })).toEqual(DEFAULTS);
  const sbd = { watchdog_ms: 5000, pacemaker_watchdog_ms: 7000 };
  expect(sbdTimersOf(new Map(), timeouts, sbd)).toMatchObject({ wait_ms: 14_000, sync_ms: 0 });
});

test('the remedy repairs every rule, and none of its steps breaks a rule that held', () => {
  fc.assert(
    fc.property(anyTimers, (start) => {
      const before = namesOfBroken(start);
      const steps = repairSteps(start, 'stonith');
      let timers = start;
      for (const step of steps) {
        timers = afterStep(timers, step);
        expect(before).toEqual(expect.arrayContaining(namesOfBroken(timers)));
      }
      expect(namesOfBroken(timers)).toEqual([]);
      expect(steps.length === 0).toBe(before.length === 0);
    }),
    { numRuns: 2000 },
  );
});

test('the values in the manual keep the rules, with a quorum device and with three nodes', async () => {
  const page = await readFile(new URL('../../../docs/sbd.md', import.meta.url), 'utf8');
  const timers = (page.match(/^n1# .*/gm) ?? []).reduce(afterStep, DEFAULTS);
  expect(timers.wait_ms).toBeGreaterThan(0);
  expect(namesOfBroken(timers)).toEqual([]);
  expect(namesOfBroken({ ...timers, ...THREE_NODES })).toEqual([]);
});
