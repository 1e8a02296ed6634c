import { expect, test } from 'vitest';
import { decideWatch, type Watch } from '../../src/fencing/decide-watch.js';

const [HEARD, SILENT, GONE] = [
  { connected: true, silent: false },
  { connected: true, silent: true },
  { connected: false, silent: false },
];

test.each<[string, string, Readonly<Record<string, boolean>>, Watch]>([
  ['a connected pair polls nothing', 'protected', HEARD, 'nothing'],
  ['an unresponsive secondary may be fenced', 'protected', SILENT, 'everything'],
  ['a stale constraint may exist', 'protected', { ...HEARD, untidy: true }, 'everything'],
  ['output is suspended with the link up', 'frozen', HEARD, 'nothing'],
  ['output is suspended with an unresponsive secondary', 'frozen', SILENT, 'everything'],
  ['output is suspended with the link down', 'frozen', GONE, 'everything'],
  ['the secondary sent an outdate notice', 'frozen', { ...GONE, has_left: true }, 'quorum'],
  ['a connected secondary polls nothing', 'in-sync', HEARD, 'nothing'],
  ['a disconnected secondary may be outdated or promoted', 'in-sync', GONE, 'everything'],
  ['a guest was handed over', 'handed-over', GONE, 'everything'],
  ['an empty secondary may get an outdate request', 'empty', GONE, 'asks'],
  ['a syncing secondary may get an outdate request', 'receiving', HEARD, 'asks'],
  ['an empty secondary may own a stale constraint', 'empty', { ...GONE, untidy: true }, 'everything'],
  ['an unprotected primary polls nothing', 'solo', GONE, 'nothing'],
  ['the initial sync is running', 'syncing', HEARD, 'nothing'],
  ['the guest is paused here', 'parked', GONE, 'nothing'],
  ['the guest has powered off', 'ended', GONE, 'nothing'],
])('%s (%s)', (_, state, { has_left = false, untidy = false, ...link }, watch) => {
  const engine = { state, ...link } as unknown as Parameters<typeof decideWatch>[0]['engine'];
  expect(decideWatch({ engine, has_left, untidy })).toBe(watch);
});

test('the supervisor of a dead engine polls for outdate requests', () => {
  const dead = { engine: undefined, has_left: false };
  expect(decideWatch({ ...dead, untidy: false })).toBe('asks');
  expect(decideWatch({ ...dead, untidy: true })).toBe('everything');
});
