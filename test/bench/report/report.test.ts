import { describe, expect, test } from 'vitest';
import { summarize } from '../statistics.js';
import { FIELDS, FIELD_NAMES, evaluate, type FieldName, type Figures } from './fields.js';
import { Results } from './results.js';
import { plot, shareOf } from './plot.js';
import { detailsTable, pausesTable, targetsTable } from './table.js';

function figures(some: Partial<Record<FieldName, number>>): Figures {
  return Object.fromEntries(FIELD_NAMES.map((name) => [name, some[name] ?? null])) as Record<
    FieldName,
    number | null
  >;
}

function outcomeOf(name: FieldName, some: Partial<Record<FieldName, number>>): string | undefined {
  return evaluate(figures(some)).find(({ field }) => field.name === name)?.outcome;
}

describe('target evaluation', () => {
  test.each([
    ['echo1_ratio', { echo1_ratio: 0.45 }, 'met'],
    ['echo1_ratio', { echo1_ratio: 0.449 }, 'missed'],
    ['pause_2500_p50_ms', { floor_p50_ms: 0.4, pause_2500_p50_ms: 1 }, 'met'],
    ['pause_2500_p50_ms', { floor_p50_ms: 0.4, pause_2500_p50_ms: 1.01 }, 'missed'],
    ['pause_64_p50_ms', { floor_p50_ms: 0.4, pause_64_p50_ms: 0.5 }, 'met'],
    ['pause_64_p50_ms', { floor_p50_ms: 0.4, pause_64_p50_ms: 0.51 }, 'missed'],
    ['pause_64_p50_ms', { pause_64_p50_ms: 0.5 }, 'reported'],
    ['floor_p50_ms', { floor_p50_ms: 0.4 }, 'reported'],
    ['baseline_gbps', {}, 'not measured'],
  ] as const)('%s of %j is %s', (name, some, outcome) => {
    expect(outcomeOf(name, some)).toBe(outcome);
  });

  test('no time or rate has an absolute target', () => {
    const timed = FIELDS.filter(({ unit }) => unit === 'ms' || unit.endsWith('/s'));
    expect(timed).not.toEqual([]);
    expect(timed.filter(({ target }) => target !== undefined && target.times === undefined)).toEqual([]);
  });
});

describe('results', () => {
  test('include every metric and a reason for each missing value', () => {
    const results = new Results();
    results.figure('echo1_ratio', 0.123456);
    results.figure('cpu_ratio', NaN);
    results.missing('echo', 'the guest did not answer');
    expect(Object.keys(results.figures)).toEqual([...FIELD_NAMES]);
    expect(results.figures).toMatchObject({ echo1_ratio: 0.1235, echo16_ratio: null, cpu_ratio: null });
    expect(results.reasons).toMatchObject({
      echo16_ratio: 'the guest did not answer',
      cpu_ratio: 'the benchmark returned NaN',
      redis_ratio: 'not measured in this run',
    });
    expect(results.reasons).not.toHaveProperty('echo1_ratio');
  });

  test('compare guests round by round', () => {
    const results = new Results();
    const rounds = { plain: [10, 20], solo: [9, 18], guarded: [5, 10] };
    expect(results.compared('echo', '/s', new Map(Object.entries(rounds))).median).toBe(0.5);
    expect(results.rows).toMatchObject([{ what: 'echo', plain: { median: 15 }, solo: { median: 13.5 } }]);
  });
});

test('the tables show values, ranges and missed targets', () => {
  const targets = targetsTable(evaluate(figures({ echo1_ratio: 0.1, cpu_ratio: 0.95 })));
  expect(targets).toMatch(/echo rate, 1 connection .* 0\.100 .* ≥ 0\.45 .* MISSED/);
  expect(targets).toMatch(/CPU load, idle network .* 0\.950 .* ≥ 0\.9 .* met/);
  expect(targets).toMatch(/initial sync .* - .* ≥ 0\.5 × link .* not measured/);
  expect(targets).toMatch(/pause, at most 64 dirty pages .* ≤ 1\.25 × floor/);
  const rows = [{ what: 'echo', unit: '/s', plain: summarize([9]), guarded: summarize([1, 2, 6]) }];
  expect(detailsTable(rows)).toMatch(/echo .* 9\.00 .* 2\.00 \(1\.00 - 6\.00\)/);
  const pause = { p50_ms: 0.5, p99_ms: 1.25 };
  const pauses = pausesTable([
    { load: 'floor', whole: pause, parts: { stop: pause }, rounds: summarize([1]) },
  ]);
  expect(pauses).toMatch(/floor .* 0\.50 \/ 1\.25 .* 0\.50 \/ 1\.25/);
});

describe('the chart', () => {
  const verdicts = evaluate(
    figures({ floor_p50_ms: 0.4, pause_64_p50_ms: 0.6, echo1_ratio: 0.9, scan_16gib_ms: 4 }),
  );
  const share = (name: FieldName): number | undefined => {
    const verdict = verdicts.find(({ field }) => field.name === name);
    return verdict && shareOf(verdict, verdicts);
  };

  test('scales each bar to its target', () => {
    expect(share('pause_64_p50_ms')).toBeCloseTo(1.2);
    expect(share('echo1_ratio')).toBeCloseTo(0.5);
    expect(share('scan_16gib_ms')).toBeCloseTo(10);
    expect(share('floor_p50_ms')).toBeUndefined();
    expect(share('baseline_gbps')).toBeUndefined();
  });

  test('scales a minimum target by its reference metric', () => {
    const all = evaluate(figures({ floor_p50_ms: 0.4, disk_mbps: 400, resync_mbps: 200 }));
    expect(all.flatMap((verdict) => shareOf(verdict, all) ?? [])).toEqual([2]);
  });

  test('has one bar per metric with a target and escapes the title', () => {
    const picture = plot(verdicts, 'a < b & c');
    expect(picture.match(/<rect x=/g)).toHaveLength(3);
    expect(picture).toContain('a &lt; b &amp; c');
    expect(picture).not.toMatch(/NaN|undefined/);
  });
});
