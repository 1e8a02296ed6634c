// Runs two real supervisors and the witness's ledger on the fake clock. A seed decides every delay, loss and fault.
import { afterEach, describe, expect, onTestFailed, test, vi } from 'vitest';
import * as votes from '../../../../src/pacemaker/quorum-votes.js';
import { DISKS, type Disk } from './host.js';
import { Pair, TWO_COPIES, TWO_WRITERS } from './pair.js';
import { stopClock, type NodeName } from './process.js';
import { SAFEGUARDS } from './safeguards.js';

vi.mock('execa', () => ({ execa: () => Promise.resolve({ stdout: '<cib/>' }) }));
vi.mock('node:dgram', () => ({ createSocket: vi.fn() }));
vi.mock('../../../../src/common/clock.js', () => ({
  monotonic: () => Date.now(),
  wallClock: () => Date.now(),
}));
vi.mock('node:timers/promises', async () => ({
  setTimeout: (await import('./process.js')).sleep,
  setImmediate: () => Promise.resolve(),
}));
vi.mock('node:fs/promises', async (original) =>
  (await import('../../fake-files.js')).noFiles(await original()),
);
vi.mock('../../../../src/pacemaker/tools.js', { spy: true });

const SEEDS = Number(process.env['KEMARI_WITNESS_SEEDS'] ?? 30);

function start(seed: number, disk: Disk = 'replicated', has_sbd = false): Pair {
  const pair = new Pair(seed, disk, has_sbd);
  onTestFailed(() => {
    console.error(pair.history.join('\n'));
  });
  return pair;
}

afterEach(() => {
  stopClock();
  vi.clearAllMocks();
  vi.restoreAllMocks();
});

test.for([
  ['n1', 'replicated', 'n2', 'before'],
  ['n1', 'journal', 'n2', 'before'],
  ['n1', 'shared', 'n2', 'after'],
  ['n2', 'shared', 'n1', 'before'],
] as const)('if %s is isolated (disk: %s), %s continues %s the fencing', async ([lost, disk, node, when]) => {
  const pair = start(1, disk);
  await pair.armed();
  pair.isolate(lost);
  await pair.continued(node);
  expect(pair.cluster.phase === 'fenced' ? 'after' : 'before').toBe(when);
  await pair.settle();
  expect(pair[node].engine).toMatchObject({ is_alive: true, writes_disks: true });
});

test.for([
  ['n1', 'replicated', 'armed', 'n2', 'before'],
  ['n1', 'journal', 'armed', 'n2', 'before'],
  ['n1', 'shared', 'armed', 'n2', 'after'],
  ['n1', 'replicated', 'unarmed', 'n2', 'after'],
  ['n2', 'replicated', 'unarmed', 'n1', 'after'],
] as const)(
  'if %s is isolated while Pacemaker is busy (disk: %s, %s), %s continues %s the fencing',
  async ([lost, disk, arming, node, when]) => {
    const pair = start(1, disk);
    pair.cluster.is_busy = true;
    if (arming === 'unarmed') pair.witness.unreachable.add('n1').add('n2');
    await (arming === 'armed' ? pair.armed() : pair.wait(1000));
    pair.isolate(lost);
    await pair.continued(node);
    expect(pair.cluster.phase === 'fenced' ? 'after' : 'before').toBe(when);
    await pair.settle();
    expect([pair.cluster.phase, pair[node].engine]).toMatchObject(['fenced', { writes_disks: true }]);
  },
);

test.for([true, false])(
  "with SBD, a primary takes the grant only with the device's vote: %s",
  async (has_device_vote) => {
    const pair = start(1, 'replicated', true);
    vi.spyOn(votes, 'quorumVotes').mockResolvedValue({
      ...{ total: 2, needed: 2, has_tie_breaker: false },
      members: [{ id: 1, name: 'n1', votes: 1, has_device_vote }],
    });
    await pair.armed();
    pair.disconnect('n2');
    await pair.wait(3000);
    expect(pair.n1.engine.hasContinued).toBe(has_device_vote);
  },
);

test('a pair without its witness disarms, and outdates the replica when the sync link fails', async () => {
  const pair = start(1);
  await pair.armed();
  pair.witness.unreachable.add('n1').add('n2');
  await pair.wait(3000);
  pair.has_sync_link = false;
  await pair.continued('n1');
  expect(pair.n2.engine.status.state).toBe('empty');
});

test('a primary whose state.json fails after its probe holds its output until it can write', async () => {
  const pair = start(1);
  pair.disconnect('n1');
  await pair.until('the freeze', () => pair.n1.engine.status.state === 'frozen');
  pair.n1.is_writable = false;
  await pair.settle();
  expect([pair.n1, pair.n2].map(({ engine }) => engine.status.state)).toEqual(['frozen', 'empty']);
  pair.n1.is_writable = true;
  await pair.continued('n1');
});

describe.for(Object.entries(SAFEGUARDS))('%s', ([, { disk, faults, disable }]) => {
  const run = (pair: Pair) => faults(pair).then(() => pair.settle());

  test('with this safeguard, exactly one node continues', async () => {
    const pair = start(1, disk);
    await run(pair);
    expect(pair.n1.engine.hasContinued).not.toBe(pair.n2.engine.hasContinued);
  });

  test('without it, the same faults violate an invariant', async () => {
    const pair = start(1, disk);
    disable();
    await expect(run(pair)).rejects.toThrow(disk ? TWO_WRITERS : TWO_COPIES);
  });
});

function faultsOf(pair: Pair, node: NodeName): [string, () => unknown][] {
  const { witness, cluster, [node]: host } = pair;
  return Object.entries({
    [`${node} loses the witness`]: () => witness.unreachable.add(node),
    [`${node} loses the witness and the sync link`]: pair.disconnect.bind(pair, node),
    [`${node} loses the quorum`]: pair.outvote.bind(pair, node),
    [`${node} is isolated`]: pair.isolate.bind(pair, node),
    [`the supervisor of ${node} crashes`]: host.restartSupervisor.bind(host),
    [`${node} writes state.json slowly`]: () => (host.write_ms = pair.random(3000)),
    [`${node} cannot write state.json`]: () => (host.is_writable = false),
    'the sync link fails or returns': () => (pair.has_sync_link = !pair.has_sync_link),
    'both nodes reach the witness': witness.unreachable.clear.bind(witness.unreachable),
    'the path to the witness is congested': () => (witness.is_congested = true),
    'the witness restarts': witness.restart.bind(witness),
    'the witness is reverted': witness.revert.bind(witness),
    'Pacemaker becomes busy or idle': () => (cluster.is_busy = !cluster.is_busy),
    'attributes arrive late': () => (cluster.max_attribute_delay_ms = 2000),
  });
}

test.for([...Array(SEEDS).keys()])('the invariants hold under the faults of seed %i', async (seed) => {
  const pair = start(seed, DISKS[seed % DISKS.length]);
  const faults = [...faultsOf(pair, 'n1'), ...faultsOf(pair, 'n2')];
  pair.cluster.is_busy = seed % 2 === 1;
  // In the other runs, the faults interrupt the arming.
  if (seed % 4 !== 0) await pair.armed();
  for (let left = 2 + pair.random(6); left > 0; left -= 1)
    for (const [name, inject] of faults.splice(pair.random(faults.length), 1)) {
      pair.note(name);
      inject();
      await pair.wait(pair.random(2000));
    }
  // A replica that is wrongly promotable shows only in a failover.
  pair.note('n1 loses power');
  pair.powerOff('n1');
  await expect(pair.settle()).resolves.toBeUndefined();
});
