import { readFile } from 'node:fs/promises';
import { expect, test } from 'vitest';
import type { ReportedEngineStatus } from '../../src/engine/messages.js';
import { describeInstance } from '../../src/monitoring/describe-instance.js';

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

test('status shows the pause reason and the guest clock lag', () => {
  const lines = describeInstance({ resource: 'vm1', node: 'n1', engine: primary }).split('\n');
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
  expect(describeInstance(frozen)).toContain('primary, frozen since 2026-01-02 03:04:05Z');
  expect(describeInstance({ ...frozen, frozen_since_ms: null })).toMatch(/primary, frozen$/m);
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
  const text = describeInstance({ resource: 'vm1', node: 'n2', engine: secondary });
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
