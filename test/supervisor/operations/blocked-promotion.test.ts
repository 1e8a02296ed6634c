import { expect, test } from 'vitest';
import type { Blocker } from '../../../src/fencing/promotion/clearance.js';
import type { FencingRecord } from '../../../src/pacemaker/fencing-history.js';
import { PromotionWait } from '../../../src/supervisor/operations/blocked-promotion.js';
import { cibOf, PREFERRED_SPARE, type Cluster } from '../../tune/cluster.js';

type Fencer = FencingRecord['status'] | 'none' | 'silent';
const TUNED: Cluster = { meta: { requires: 'quorum' } };
const FAILS: Fencer[] = ['none', 'pending', 'pending', 'failed'];
const SUCCEEDS: Fencer[] = ['none', 'pending', 'success', 'success'];

test.each<[string, Cluster, Blocker['cause'], Fencer[], number]>([
  ['ends if the fencing never starts', TUNED, 'fencing', ['none', 'none'], 1],
  ['ends if the history has only an earlier fencing', TUNED, 'fencing', ['success', 'success'], 1],
  ['ends when the fencing fails', TUNED, 'fencing', FAILS, 3],
  ['continues after the fencing, until the CIB records it', TUNED, 'fencing', SUCCEEDS, -1],
  ['ends after the fencing if the grant is missing', TUNED, 'witness', SUCCEEDS, 2],
  ['for a grant also ends without requires=quorum', {}, 'witness', ['none', 'none'], 1],
  ['for proof continues without requires=quorum', {}, 'fencing', FAILS, -1],
  ['continues if a preference could move the replica', PREFERRED_SPARE, 'witness', FAILS, -1],
  ['continues while the fencer does not answer', TUNED, 'fencing', ['none', 'silent'], -1],
  ['continues without on-fail=demote', { ...TUNED, promote_on_fail: 'restart' }, 'fencing', FAILS, -1],
  [
    'continues if a failure could ban the node',
    { meta: { 'migration-threshold': '3' } },
    'witness',
    FAILS,
    -1,
  ],
])('the wait of a promote %s', async (_, cluster, cause, each_second, ends_at) => {
  let second = 0;
  const wait = new PromotionWait('vm1', {
    now: () => 1000 * second,
    configuration: () => Promise.resolve(cibOf(cluster)),
    lastFencing: () => {
      const status = each_second[second];
      if (status === 'silent') return Promise.reject(new Error('no answer'));
      return Promise.resolve(status === 'none' ? undefined : ({ status } as FencingRecord));
    },
  });
  const results = [];
  for (; second < each_second.length; second += 1) results.push(await wait.isOver({ node: 'n1', cause }));
  expect(results.indexOf(true)).toBe(ends_at);
});
