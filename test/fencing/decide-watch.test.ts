import { expect, test } from 'vitest';
import { decideWatch, type Watch } from '../../src/fencing/decide-watch.js';

const [CONNECTED, SILENT, GONE] = [
  { connected: true, silent: false },
  { connected: true, silent: true },
  { connected: false, silent: false },
];

test.each<[string, string, Readonly<Record<string, boolean>>, Watch]>([
  ['a connected pair polls nothing', 'protected', CONNECTED, 'nothing'],
  ['an unresponsive secondary may be fenced', 'protected', SILENT, 'everything'],
  ['a stale constraint may exist', 'protected', { ...CONNECTED, needs_cleanup: true }, 'everything'],
  ['output is suspended with the link up', 'frozen', CONNECTED, 'nothing'],
  ['output is suspended with an unresponsive secondary', 'frozen', SILENT, 'everything'],
  ['output is suspended with the link down', 'frozen', GONE, 'everything'],
  ['the secondary sent an outdate notice', 'frozen', { ...GONE, has_outdate_notice: true }, 'quorum'],
  ['a connected secondary polls nothing', 'in-sync', CONNECTED, 'nothing'],
  ['a disconnected secondary may be outdated or promoted', 'in-sync', GONE, 'constraint'],
  ['the primary may continue with the grant', 'in-sync', { ...GONE, is_bound: true }, 'everything'],
  ['a guest was handed over', 'handed-over', GONE, 'everything'],
  ['an empty secondary may get an outdate request', 'empty', GONE, 'requests'],
  ['a syncing secondary may get an outdate request', 'receiving', CONNECTED, 'requests'],
  ['an empty secondary may own a stale constraint', 'empty', { ...GONE, needs_cleanup: true }, 'everything'],
  ['a spare reads no CIB', 'empty', { ...GONE, needs_cleanup: true, peer_runs_guest: true }, 'requests'],
  ['a syncing secondary reads no CIB', 'receiving', { ...CONNECTED, needs_cleanup: true }, 'requests'],
  ['an unprotected primary polls nothing', 'solo', GONE, 'nothing'],
  ['the initial sync is running', 'syncing', CONNECTED, 'nothing'],
  ['the guest is paused here', 'parked', GONE, 'nothing'],
  ['the guest has powered off', 'ended', GONE, 'nothing'],
])('%s (%s)', (_, state, flags, watch) => {
  const { connected, silent, ...facts } = flags;
  const engine = { state, connected, silent } as unknown as Parameters<typeof decideWatch>[0]['engine'];
  expect(
    decideWatch({ engine, has_outdate_notice: false, needs_cleanup: false, is_bound: false, ...facts }),
  ).toBe(watch);
});

test('the supervisor of a dead engine polls for outdate requests', () => {
  const dead = { engine: undefined, has_outdate_notice: false, is_bound: false };
  expect(decideWatch({ ...dead, needs_cleanup: false })).toBe('requests');
  expect(decideWatch({ ...dead, needs_cleanup: true })).toBe('everything');
});

test('a replica does not poll while it awaits its promotion, but a frozen primary does', () => {
  const watch = (state: 'in-sync' | 'frozen') =>
    decideWatch({
      engine: { state, connected: false, silent: false },
      ...{ has_outdate_notice: false, needs_cleanup: false, awaits_promotion: true, is_bound: true },
    });
  expect([watch('in-sync'), watch('frozen')]).toEqual(['nothing', 'everything']);
});
