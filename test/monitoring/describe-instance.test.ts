import { readFile } from 'node:fs/promises';
import { expect, test } from 'vitest';
import type { ReportedEngineStatus } from '../../src/engine/messages.js';
import { describeInstance } from '../../src/monitoring/describe-instance.js';
import type { InstanceStatus } from '../../src/monitoring/local-instance.js';

interface Reply {
  readonly ok?: { readonly status?: ReportedEngineStatus };
}

const replies = JSON.parse(
  await readFile(new URL('../contract/control/replies.json', import.meta.url), 'utf8'),
) as readonly Reply[];
const [primary, secondary] = replies.flatMap(({ ok }) => (ok?.status ? [ok.status] : [])) as [
  ReportedEngineStatus,
  ReportedEngineStatus,
];

const labels = (text: string): string[] =>
  text
    .split('\n')
    .slice(1)
    .map((line) => line.slice(2, 14).trim());

test('only a verbose status repeats the summary and shows internal values', () => {
  const status: InstanceStatus = {
    ...{ resource: 'vm1', node: 'n1', engine: primary, promotion_score: '10000' },
    witness: { armed: true, host: 'n3', reason: null, failover_waits: null },
  };
  const internal = [
    'state',
    'generation',
    'checkpoints',
    'pause',
    'paused',
    'guest time',
    'witness',
    'score',
  ];
  expect(labels(describeInstance(status, true))).toEqual(expect.arrayContaining(internal));
  expect(labels(describeInstance(status)).filter((label) => internal.includes(label))).toEqual([]);
});

test('status shows the tracker and the peer only if they need attention', () => {
  const shown = (tracker_reason: string | null, connected: boolean) =>
    describeInstance({ engine: { ...primary, tracker_reason, peer: { ...primary.peer, connected } } });
  expect(shown(null, true)).not.toMatch(/^ +(tracker|peer) /m);
  expect(shown('the kernel is too old', false)).toMatch(
    /peer +.*not connected[^]*tracker +.*: the kernel is too old/,
  );
});

test('status shows the pause reason and the guest clock lag', () => {
  const lines = describeInstance({ resource: 'vm1', node: 'n1', engine: primary }, true).split('\n');
  expect(lines).toContain('  paused       48% of the last seconds');
  expect(lines.join('\n')).toMatch(/ guest {8}paused: it has reached epoch_age/);
  expect(lines).toContain("  guest time   0 ms behind the host's");
});

test.for([
  ['link', 'waits for the sync link or the secondary'],
  ['later-cause', 'later-cause'],
] as const)('status shows a slowdown with the cause %s', ([cause, text]) => {
  const engine = { ...primary, slowdown: { cause, percent: 64 } };
  expect(describeInstance({ resource: 'vm1', node: 'n1', engine }).split('\n')).toContain(
    `  slowdown     the guest loses 64% of its time, mainly to ${text}`,
  );
});

test('status shows when output was suspended', () => {
  const engine = { ...primary, state: 'frozen' as const };
  const frozen = {
    resource: 'vm1',
    node: 'n1',
    engine,
    frozen_since_ms: Date.parse('2026-01-02T03:04:05.678Z'),
  };
  expect(describeInstance(frozen, true)).toContain('primary, frozen since 2026-01-02 03:04:05Z');
  expect(describeInstance({ ...frozen, frozen_since_ms: null }, true)).toMatch(/primary, frozen$/m);
});

test('with rdma=true, status shows what carries the sync link', () => {
  const describe = (rdma: ReportedEngineStatus['rdma']) =>
    describeInstance({ resource: 'vm1', node: 'n1', engine: { ...primary, rdma } });
  expect(describe({ active: true, reason: null })).toMatch(/rdma +the sync link uses SMC-R$/m);
  expect(describe({ active: false, reason: 'no device' })).toMatch(
    /rdma +the sync link uses TCP: no device$/m,
  );
  expect(describe(undefined)).not.toContain('rdma');
});

test('status omits guest timing on a secondary', () => {
  const text = describeInstance({ resource: 'vm1', node: 'n2', engine: secondary }, true);
  expect(text).toContain('secondary, receiving');
  expect(text).not.toMatch(/paused|guest time/);
});

test('status shows why a guest is unhealthy', () => {
  const sick = 'monitor script /etc/kemari/web failed (exit 1)';
  expect(describeInstance({ resource: 'vm1', node: 'n1', engine: primary, sick }).split('\n')).toContain(
    `  guest        UNHEALTHY: ${sick}`,
  );
  expect(describeInstance({ resource: 'vm1', node: 'n1', engine: primary, sick: null })).not.toContain(
    'UNHEALTHY',
  );
});

test('status says that a Xen guest with PV drivers is slow, and names the remedy', () => {
  expect(describeInstance({ engine: primary })).not.toContain('suspend');
  expect(describeInstance({ engine: { ...primary, suspend: 'cooperative' } })).toMatch(
    /suspend +SLOW: .* nopv/,
  );
});

test('status shows that the ports could not be inspected', () => {
  const engine = { ...primary, ports_error: 'no database' };
  const lines = describeInstance({ resource: 'vm1', node: 'n1', engine }).split('\n');
  expect(lines).toContain('  network      not checked: no database');
});

test('an error that the note repeats stands once', () => {
  const engine = { ...primary, errors: [{ subsystem: 'replication', message: 'cannot reach n2' }] };
  const monitor = { code: 191, recurring: 191, first: 8, reason: 'no replica: cannot reach n2' };
  const status = { resource: 'vm1', node: 'n1', engine };
  expect(describeInstance({ ...status, monitor }).match(/cannot reach n2/g)).toHaveLength(1);
  expect(describeInstance(status)).toMatch(/last error +cannot reach n2/);
});

test('a verbose status counts the references of a primary', () => {
  const text = (engine: ReportedEngineStatus, isVerbose = true) => describeInstance({ engine }, isVerbose);
  expect(text(primary)).toContain(
    'references   25600 sent instead of 100 MiB; the secondary was asked to read 120 MiB',
  );
  expect(text({ ...primary, tuning: { ...primary.tuning, references: false } })).toContain(
    'references   off',
  );
  expect(text(primary, false)).not.toContain('references');
  expect(text(secondary)).not.toContain('references');
});

test('status rounds no size and no rate to zero', () => {
  const drives = [376_832, 1.5 * 2 ** 30].map((bytes) => ({ kind: 'disk', name: 'vda', bytes }) as const);
  const sync_progress = {
    ...{ percent: 99, round: 2, brake_percent: 0, remaining_seconds: 1 },
    ...{ bytes: 2 ** 30, bytes_per_second: 204_800, remaining_bytes: 4096 },
  };
  const text = describeInstance({ engine: { ...primary, drives, sync_progress } });
  expect(text).toContain('drives       vda 368 KiB, vda 1.5 GiB');
  expect(text).toContain('200 KiB/s, 4 KiB left');
});
