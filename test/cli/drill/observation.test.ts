import { expect, test } from 'vitest';
import {
  advance,
  beginWatch,
  isPairedWith,
  type Sample,
  type Watch,
} from '../../../src/cli/drill/observation.js';
import { ZERO_TOTALS } from '../../fixtures/evidence.js';

const peer = { connected: true, silent: false, silence_ms: 0, node: 'n1', engine_id: null, connections: 1 };
const totals = { ...ZERO_TOTALS, crashes: 2 };
const common = { generation: 4, crash: null, promotion_us: null, totals, peer };
const REPLICA: Sample = { ...common, role: 'secondary', state: 'in-sync' };
const PRIMARY: Sample = { ...common, role: 'primary', state: 'protected' };
const PROMOTED: Sample = { ...PRIMARY, state: 'solo', generation: 5, promotion_us: { load: 1, total: 2 } };

const silent = (engine: Sample, silence_ms: number): Sample => ({ ...engine, peer: { ...peer, silence_ms } });
const REPROTECTED: Sample = { ...PROMOTED, state: 'protected', peer: { ...peer, connections: 2 } };

function follow(first: Sample, ...samples: readonly (readonly [now_ms: number, Sample])[]): Watch {
  return samples.reduce((watch, [now_ms, engine]) => advance(watch, engine, now_ms), beginWatch(first, 0));
}

test('both times count from the last message of the failed primary', () => {
  const watch = follow(
    REPLICA,
    [1000, silent(REPLICA, 100)],
    [1500, silent(PROMOTED, 400)],
    [2000, silent(PROMOTED, 900)],
    [9100, REPROTECTED],
  );
  expect(watch).toMatchObject({ gap_ms: 400, unprotected_ms: 8000, loss: null });
});

test('the messages of a new replica do not shorten the gap', () => {
  expect(follow(REPLICA, [1000, REPLICA], [3000, REPROTECTED])).toMatchObject({ gap_ms: 2000 });
});

test('the gap of a primary that loses its replica lasts until its output flows', () => {
  const frozen = silent({ ...PRIMARY, state: 'frozen', generation: 5 }, 3000);
  expect(follow(PRIMARY, [100, PRIMARY], [3100, frozen])).toMatchObject({
    gap_ms: null,
    unprotected_ms: null,
  });
  const solo = silent({ ...PRIMARY, state: 'solo', generation: 5 }, 4000);
  expect(follow(PRIMARY, [3100, frozen], [4100, solo])).toMatchObject({ gap_ms: 4000, loss: null });
});

test.each<[Sample, string]>([
  [{ ...REPLICA, state: 'empty' }, 'discarded'],
  [{ ...PROMOTED, promotion_us: null }, 'booted'],
  [{ ...PROMOTED, state: 'ended' }, 'powered off'],
  [{ ...PROMOTED, crash: 'panic' }, 'panicked'],
  [{ ...PROMOTED, totals: { ...totals, crashes: 3 } }, 'panicked'],
])('a loss stays although protection returns: %#', (engine, loss) => {
  expect(follow(REPLICA, [1000, engine], [2000, REPROTECTED]).loss).toContain(loss);
});

test('a move after the return of protection is no loss', () => {
  expect(follow(REPLICA, [1000, REPROTECTED], [2000, { ...REPLICA, state: 'empty' }]).loss).toBeNull();
});

test('an engine is paired only while it hears from the expected peer', () => {
  const unpaired = [
    PROMOTED,
    ...[{ silent: true }, { connected: false }, { node: 'n3' }].map((change) => ({
      ...PRIMARY,
      peer: { ...peer, ...change },
    })),
  ];
  expect([PRIMARY, REPLICA].map((engine) => isPairedWith(engine, 'n1'))).toEqual([true, true]);
  expect(unpaired.filter((engine) => isPairedWith(engine, 'n1'))).toEqual([]);
});
