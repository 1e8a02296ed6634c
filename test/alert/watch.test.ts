// Runs of `kemari send-alerts` on two nodes, with the cluster's tools replaced by a table of attributes.
import { setImmediate } from 'node:timers/promises';
import { beforeEach, expect, test, vi } from 'vitest';
import type { Message } from '../../src/alert/message.js';
import { watch } from '../../src/alert/send-alerts.js';
import type { HistoryEvent } from '../../src/history/events.js';
import { toAttribute } from '../../src/history/record.js';
import type { ClusterStatus } from '../../src/pacemaker/cluster-status.js';
import { at, coldBoot, failover, period } from './events.js';

const world = vi.hoisted(() => ({
  attributes: new Map<string, Map<string, string>>(),
  online: [] as string[],
  now_ms: 0,
  log: [] as string[],
}));

function valuesOf(name: string): Map<string, string> {
  const values = world.attributes.get(name) ?? new Map<string, string>();
  world.attributes.set(name, values);
  return values;
}

function status(): ClusterStatus {
  const states = [...valuesOf('kemari-vm1')];
  const flags = { unclean: false, pending: false, standby: false, maintenance: false };
  const instance = { resource: 'vm1', failed: false, managed: true, pending: undefined };
  return {
    quorate: true,
    dc: world.online[0],
    nodes: ['n1', 'n2'].map((name) => ({ name, online: world.online.includes(name), ...flags })),
    vms: [{ id: 'vm1', clone: 'vm1-clone', disabled: false, managed: true }],
    instances: states.map(([node, value]) => ({
      ...instance,
      node,
      role: value === 'in sync' ? 'Unpromoted' : 'Promoted',
    })),
    attributes: states.map(([node, value]) => ({ node, name: 'kemari-vm1', value })),
    failures: [],
    bans: [],
  };
}

vi.mock('../../src/common/clock.js', () => ({
  wallClock: () => world.now_ms,
  monotonic: () => world.now_ms,
}));
vi.mock('../../src/common/write-all.js', () => ({
  writeAll: (_fd: number, line: string) => world.log.push(line),
}));
vi.mock('../../src/monitoring/explain-absence.js', () => ({
  explainAbsence: (overview: unknown) => overview,
}));
vi.mock('../../src/pacemaker/tools.js', async (original) => {
  const query = (name: string) => setImmediate().then(() => new Map(valuesOf(name)));
  return {
    ...(await original<object>()),
    // Each query takes two seconds.
    clusterStatus: () => setImmediate().then(() => ((world.now_ms += 2000), status())),
    cibConfiguration: () => Promise.reject(new Error('the mock has no CIB')),
    fencingRecords: () => Promise.resolve(new Map()),
    queryAttributes: query,
    requireAttributes: query,
    setPrivateAttribute: (name: string, node: string, value: string) =>
      setImmediate().then(() => valuesOf(name).set(node, value)),
    deletePrivateAttribute: (name: string, node: string) =>
      setImmediate().then(() => valuesOf(name).delete(node)),
  };
});

const PROTECTED = { n1: 'in sync', n2: 'protected' };
const FAILED_OVER = 'Kemari: vm1 failed over to n2';
const AGAIN = 'Kemari: vm1 is protected again';
let sent: string[];

/** The nodes that are not named lose their attributes. */
function become(seconds: number, states: Record<string, string | null>, history: HistoryEvent[]): void {
  world.now_ms = at(seconds);
  world.online = Object.keys(states);
  for (const values of world.attributes.values())
    for (const node of values.keys()) if (!world.online.includes(node)) values.delete(node);
  for (const [node, state] of Object.entries(states)) {
    if (state === null) valuesOf('kemari-vm1').delete(node);
    else valuesOf('kemari-vm1').set(node, state);
    valuesOf('kemari.history.vm1').set(node, toAttribute(history));
  }
}

async function record({ subject }: Message): Promise<void> {
  await setImmediate();
  sent.push(subject);
}

function run(node: string, send = record, recipient_key = 'a'): Promise<boolean> {
  const env = { KEMARI_RUN_DIR: '/nonexistent', KEMARI_STATE_DIR: '/nonexistent' };
  return watch({ env, node, recipient_key, old_until_ms: world.now_ms - 40_000, send }, 0);
}

beforeEach(() => {
  world.attributes.clear();
  world.log = [];
  sent = [];
});

test('two nodes that get the same event send each message once, for each recipient', async () => {
  become(10, PROTECTED, [failover(0), period(0, 3)]);
  const other: string[] = [];
  const page = ({ subject }: Message) => setImmediate().then(() => void other.push(subject));
  await Promise.all(['n1', 'n2'].flatMap((node) => [run(node), run(node, page, 'b')]));
  expect(sent).toEqual([FAILED_OVER, AGAIN]);
  expect(other).toEqual([FAILED_OVER, AGAIN]);
});

test('an open incident outlasts the node that has reported it', async () => {
  const history = [failover(0), period(0)];
  become(10, { n2: 'solo' }, history);
  await run('n2');
  become(100, { n1: null, n2: 'solo' }, history);
  await run('n2');
  become(200, { n1: 'solo' }, history);
  await run('n1');
  expect(sent).toEqual([FAILED_OVER]);
  become(300, PROTECTED, [failover(0), period(0, 290)]);
  await run('n1');
  expect(sent).toEqual([FAILED_OVER, AGAIN]);
});

test('after a restart of the whole cluster, only the new boot is reported', async () => {
  const history = [failover(0), period(0, 3)];
  become(10, PROTECTED, history);
  await run('n1');
  become(100, {}, []);
  become(200, PROTECTED, [...history, coldBoot(190)]);
  const bodies: string[] = [];
  await run('n2', (message) => (bodies.push(message.body), record(message)));
  expect(sent).toEqual([FAILED_OVER, AGAIN, 'Kemari: vm1 had a cold boot on n2', AGAIN]);
  expect(bodies.join()).not.toContain('failover');
});

test('a message that has failed is logged once, and sent at the next event', async () => {
  become(10, PROTECTED, [failover(0), period(0, 3)]);
  expect(await run('n1', () => Promise.reject(new Error('sendmail exited with 75')))).toBe(false);
  expect(world.log).toEqual(['alert: vm1: sendmail exited with 75; Kemari tries again at the next event\n']);
  become(5000, PROTECTED, [failover(0), period(0, 3)]);
  expect(await run('n2')).toBe(true);
  expect(sent).toEqual([FAILED_OVER, AGAIN]);
});

test('one event suffices for a guest that stays down', async () => {
  become(10, { n2: null }, []);
  await run('n2');
  await run('n2');
  expect(sent).toEqual(['Kemari: vm1 is down']);
});

test('a node that Pacemaker lists as offline remembers its message too', async () => {
  become(10, {}, []);
  await run('n2');
  await run('n2');
  expect(sent).toHaveLength(1);
});
