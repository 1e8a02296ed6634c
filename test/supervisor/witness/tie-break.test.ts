// The tie-break against a mock of Corosync's runtime configuration.
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { PREFERENCE_KEY } from '../../../src/pacemaker/device-preference.js';
import { TieBreak } from '../../../src/supervisor/witness/tie-break.js';

const PEER = 2;
const STATUS = `runtime.members.${PEER}.status`;
const corosync = vi.hoisted(() => ({
  cmap: new Map<string, string>(),
  quorate: [] as number[],
  preferred: ['n1'],
}));

vi.mock('../../../src/pacemaker/tools.js', () => ({
  corosyncMap: () =>
    Promise.resolve([...corosync.cmap].map(([key, value]) => `${key} (str) = ${value}`).join('\n')),
  queryAttributes: () => Promise.resolve(new Map(corosync.preferred.map((node) => [node, 'true']))),
  // Only corosync-quorumtool comes here.
  nodeQuery: () => {
    const rows = corosync.quorate.map((id) => `${id} 1 A,V,NMW n${id}`);
    const output = ['Total votes: 2', 'Quorum: 2', ...rows].join('\n');
    return rows.length > 0 ? Promise.resolve(output) : Promise.reject(new Error('no quorum'));
  },
  tool: (name: string, [option, ...words]: string[]) => {
    if (name === 'attrd_updater') {
      if (words.includes('-U')) corosync.preferred.push('n1');
      return Promise.resolve('');
    }
    if (option === '-s') corosync.cmap.set(words[0] ?? '', words[2] ?? '');
    else for (const key of words) corosync.cmap.delete(key);
    return Promise.resolve('');
  },
}));

let root: string;
beforeEach(async () => {
  root = await mkdtemp(join(tmpdir(), 'kemari-tie-'));
  corosync.cmap = new Map([[STATUS, 'joined']]);
  corosync.quorate = [1, PEER];
  corosync.preferred = ['n1'];
});
afterEach(() => rm(root, { recursive: true }));

async function supervisorOf(resource: string, isWanted: boolean): Promise<TieBreak> {
  await mkdir(join(root, resource), { recursive: true });
  const tie = new TieBreak(join(root, resource), 'n1', pino({ enabled: false }));
  await want(tie, isWanted);
  return tie;
}

async function want(tie: TieBreak, isWanted: boolean): Promise<boolean> {
  tie.want(isWanted);
  return await tie.winsAgainst(PEER);
}

test('a preference that precedes the loss of the peer wins the vote', async () => {
  const tie = await supervisorOf('vm1', true);
  corosync.cmap.set(STATUS, 'left');
  expect(await tie.winsAgainst(PEER)).toBe(true);
  await want(tie, false);
  expect(await want(tie, true)).toBe(false);
});

test('a late preference wins only after the node has the vote without the peer', async () => {
  corosync.cmap.set(STATUS, 'left');
  const tie = await supervisorOf('vm1', true);
  const wins = [];
  for (const quorate of [[1, PEER], [], [1]]) {
    corosync.quorate = quorate;
    wins.push(await tie.winsAgainst(PEER));
  }
  expect(wins).toEqual([false, false, true]);
});

test('a preference that the peer has too wins only after the node has the vote', async () => {
  corosync.preferred = ['n1', 'n2'];
  const tie = await supervisorOf('vm1', true);
  expect(await tie.winsAgainst(PEER)).toBe(false);
  corosync.cmap.set(STATUS, 'left');
  [corosync.preferred, corosync.quorate] = [['n1'], [1]];
  expect(await tie.winsAgainst(PEER)).toBe(true);
});

test('the heuristic stays until the last VM withdraws', async () => {
  const [first, second] = [await supervisorOf('vm1', true), await supervisorOf('vm2', true)];
  await want(first, false);
  expect(corosync.cmap.has(PREFERENCE_KEY)).toBe(true);
  await want(second, false);
  expect([...corosync.cmap.keys()]).toEqual([STATUS]);
});

test('a new supervisor removes the preference of its predecessor', async () => {
  await supervisorOf('vm1', true);
  await supervisorOf('vm1', false);
  expect([...corosync.cmap.keys()]).toEqual([STATUS]);
});

test('the preference returns after a reload of Corosync', async () => {
  const tie = await supervisorOf('vm1', true);
  corosync.cmap.delete(PREFERENCE_KEY);
  await tie.verify();
  await tie.winsAgainst(PEER);
  expect(corosync.cmap.has(PREFERENCE_KEY)).toBe(true);
});

test('the attribute returns after a restart of Pacemaker', async () => {
  const tie = await supervisorOf('vm1', true);
  corosync.preferred = [];
  await tie.verify();
  await tie.winsAgainst(PEER);
  expect(corosync.preferred).toEqual(['n1']);
});
