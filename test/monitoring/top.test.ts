import { expect, test } from 'vitest';
import type { Protection } from '../../src/monitoring/overview.js';
import { RateHistory, ratesBetween, type Sample } from '../../src/monitoring/rates.js';
import { sparkline, topScreen, type TopView } from '../../src/monitoring/top-screen.js';
import { ZERO_TOTALS } from '../fixtures/evidence.js';

function sample(step: number, engine_id = 'a'): Sample {
  const totals = {
    ...ZERO_TOTALS,
    pauses: 10 * step,
    pause_us: 15_000 * step,
    releases: 4 * step,
    output_delay_us: 20_000 * step,
  };
  const counters = { checkpoints: 10 * step, checkpoint_pages: 500 * step, checkpoint_bytes: 2 ** 21 * step };
  return { at_ms: 2000 * step, engine: { engine_id, totals, sync_progress: null, ...counters } };
}

test('rates and means cover only the last interval', () => {
  expect(ratesBetween(sample(7), sample(8))).toEqual({
    pause_ms: 1.5,
    output_delay_ms: 5,
    checkpoints_per_s: 5,
    pages_per_s: 250,
    link_bytes_per_s: 2 ** 20,
  });
});

test('a restarted engine leaves a gap', () => {
  const history = new RateHistory(3);
  for (const one of [sample(1), sample(2), sample(3, 'b'), sample(4, 'b')]) history.add(one);
  expect(history.rates.map((rates) => rates?.checkpoints_per_s)).toEqual([5, undefined, 5]);
});

test('a sparkline scales from zero and keeps the newest values', () => {
  expect(sparkline([99, 0, 1, undefined, 2], 4, '012')).toBe('01 2');
  expect(sparkline([0, 0], 4, '012')).toBe('  00');
});

const protection: Protection = {
  ...{ protected: false, state: 'frozen', since_ms: 0, primary: 'n1', nodes: [] },
  ...{ reason: 'a long reason '.repeat(5), next_step: null },
};

function view(count: number, change: Partial<TopView> = {}): TopView {
  const rates = Array.from({ length: 100 }, (_, at) => ratesBetween(sample(at), sample(at + 1)));
  const vms = Array.from({ length: count }, (_, at) => ({ resource: `vm${at + 1}`, protection, rates }));
  return { now_ms: 0, vms, note: 'none', first: 0, columns: 80, rows: 24, has_unicode: true, ...change };
}

test.each([
  [80, 24],
  [200, 60],
  [40, 5],
  [2, 1],
])('the screen fits %i columns and %i rows', (columns, rows) => {
  for (const count of [0, 1, 3, 9]) {
    const lines = topScreen(view(count, { columns, rows }));
    expect(lines.length).toBeLessThanOrEqual(rows);
    expect(lines.filter((line) => line.length >= columns)).toEqual([]);
  }
});

test('three VMs fit 80x24, and further VMs are reached by scrolling', () => {
  const graphs = topScreen(view(3)).filter((line) => /█ max +[\d.]+$/.test(line));
  expect(graphs).toHaveLength(15);
  expect(graphs[0]).toMatch(/^ {2}pause +1\.50 ms +█+ max {3}1\.50$/);
  const [title, first] = topScreen(view(9, { first: 4 }));
  expect(title).toContain('VMs 5-7 of 9');
  expect(first).toMatch(/^vm5: NOT PROTECTED \(frozen\)/);
});

test('a terminal without UTF-8 gets ASCII', () => {
  expect(topScreen(view(1, { has_unicode: false })).join('')).toMatch(/^[ -~]+$/);
});

test('a long reason is wrapped, so that its remedy stays visible', () => {
  const reason = `${'a long reason '.repeat(20)}has a remedy`;
  const vms = [{ resource: 'vm1', protection: { ...protection, reason }, rates: undefined }];
  expect(topScreen(view(1, { vms })).join('').replaceAll('  ', ' ')).toContain(reason);
});
