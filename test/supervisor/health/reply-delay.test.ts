import { expect, test } from 'vitest';
import { describeDelay, ReplyDelay } from '../../../src/supervisor/health/reply-delay.js';
import { decideAvoidance } from '../../../src/supervisor/operations/avoid-peer.js';

/** Feeds one sample per second. `late` gives the milliseconds that the secondary's CPU adds in two delays. */
function watch(seconds: number, late: (second: number) => number) {
  const watcher = new ReplyDelay();
  const delays = { count: 0, loss_us: 0, bandwidth_us: 0, cpu_us: 0, disk_us: 0 };
  return Array.from({ length: seconds }, (_, second) => {
    delays.count += late(second) > 0 ? 2 : 0;
    delays.cpu_us += late(second) * 1000;
    watcher.see({ ...delays }, second * 1000);
    return watcher.current;
  });
}

test('a lasting delay is reported within 20 s, with its size and cause, and ends with the fault', () => {
  const seen = watch(100, (second) => (second >= 21 && second < 60 ? 960 : 0));
  expect(seen.findIndex(Boolean)).toBeLessThan(41);
  expect(
    seen
      .map(Boolean)
      .join('')
      .match(/(?:true)+/g),
  ).toHaveLength(1);
  expect(seen.at(-1)).toBeUndefined();
  const delay = seen[55];
  expect(delay && describeDelay(delay, 'n2')).toEqual({
    reason:
      'replies are delayed by about 480 ms for 100% of the time: the engine on n2 gets too little CPU time',
    cause: { code: 'secondary-cpu', node: 'n2' },
    delay_ms: 480,
  });
});

test('a single long stall and rare short ones are not reported', () => {
  expect(watch(60, (second) => (second === 30 ? 2900 : 0)).some(Boolean)).toBe(false);
  expect(watch(60, () => 120).some(Boolean)).toBe(false);
});

test('a delay near the threshold does not flap', () => {
  const seen = watch(200, (second) => (Math.floor(second / 20) % 2 === 0 ? 260 : 140));
  expect(seen.slice(seen.findIndex(Boolean)).every(Boolean)).toBe(true);
});

const delay = { counter: 'cpu_us', delay_ms: 480, share: 0.9 } as const;
const avoiding = { state: 'solo', avoided_peers: ['n2'] } as const;

test.for([
  ['protection is the default', { max_delay_ms: 0 }, undefined],
  ['a longer delay gives the replica up', {}, 'avoid'],
  ['a shorter one does not', { max_delay_ms: 500 }, undefined],
  ['a primary with a problem keeps its replica', { needs_replica: true }, undefined],
  ['or gets it back', { needs_replica: true, engine: avoiding }, 'accept'],
  ['max_delay=0 ends the avoidance', { max_delay_ms: 0, engine: avoiding }, 'accept'],
  ['a restarted supervisor does not', { max_delay_ms: undefined, engine: avoiding }, undefined],
] as const)('max_delay: %s', ([, change, step]) => {
  const evidence = { max_delay_ms: 200, delay, needs_replica: false, ...change };
  const engine =
    'engine' in change ? { ...avoiding, avoided_peers: ['n2'] } : { state: 'protected' as const };
  expect(decideAvoidance({ ...evidence, engine })).toBe(step);
});
