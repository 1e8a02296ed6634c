import { readFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import dashboard from '../../packaging/monitoring/dashboard.json' with { type: 'json' };
import type { ReportedEngineStatus } from '../../src/engine/messages.js';
import { localInstanceOf } from '../../src/monitoring/local-instance.js';
import { parseListenAddress, serveMetrics } from '../../src/monitoring/metrics-server.js';
import { formatMetrics } from '../../src/monitoring/metrics.js';
import { evidenceOf, protectionOf, type Protection } from '../../src/monitoring/overview.js';
import { RELEASES, released } from '../fixtures/released.js';

const read = (path: string) => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8');
const [reply] = JSON.parse(released('0.8.0', 'status-primary.json')) as [{ engine: ReportedEngineStatus }];
const witness = { armed: true, host: 'n3', reason: null, failover_waits: null };

function metricsOf(engine: ReportedEngineStatus, more: Partial<Protection> = {}): Promise<string> {
  const local = { ...localInstanceOf({ ...reply, engine }), read_at_ms: 0 };
  const protection = { ...protectionOf(evidenceOf('vm1', 'down', local.report, [])), ...more };
  return formatMetrics({
    cluster: 'down',
    vms: [{ resource: 'vm1', protection, local, is_local: true, host_hazards: [] }],
  });
}

test('the metrics of the engine do not need the cluster', async () => {
  const lines = (await metricsOf(reply.engine)).split('\n');
  expect(lines).toEqual(
    expect.arrayContaining([
      'kemari_cluster_up 0',
      'kemari_vm_protected{vm="vm1"} 0',
      'kemari_vm_state{vm="vm1",state="unknown"} 1',
      'kemari_checkpoints_total{vm="vm1"} 101',
      'kemari_guest_paused_ratio{vm="vm1"} 0',
    ]),
  );
});

test.for(RELEASES)('every metric of release %s keeps its type and its labels', async (release) => {
  const [status] = JSON.parse(released(release, 'status-primary.json')) as [
    typeof reply & { protection: Protection },
  ];
  const local = { ...localInstanceOf(status), read_at_ms: 0 };
  const vms = [{ resource: 'vm1', protection: status.protection, local, is_local: true, host_hazards: [] }];
  const withoutValues = (text: string) => text.match(/^(?:# TYPE .*|kemari_\S+)/gm) ?? [];
  const before = withoutValues(released(release, 'metrics.txt'));
  expect(before).toContain('kemari_engine_up{vm="vm1"}');
  expect(withoutValues(await formatMetrics({ cluster: 'down', vms }))).toEqual(
    expect.arrayContaining(before),
  );
});

test('only a VM with a witness has its metrics', async () => {
  expect(await metricsOf(reply.engine)).not.toMatch(/witness|failover_waits/);
  const text = await metricsOf(reply.engine, { witness });
  expect(text).toContain('kemari_vm_witness_armed{vm="vm1"} 1\n');
  expect(text).toContain('kemari_vm_failover_waits{vm="vm1"} 0\n');
});

test('durations are in seconds', async () => {
  const totals = { pauses: 2, pause_us: 1500, releases: 1, output_delay_us: 2_000_000, crashes: 0 };
  const text = await metricsOf({ ...reply.engine, totals });
  expect(text).toContain('kemari_pause_seconds_total{vm="vm1"} 0.0015\n');
  expect(text).toContain('kemari_output_delay_seconds_total{vm="vm1"} 2\n');
});

test('the rules and the dashboard use existing metrics, and the manual lists all of them', async () => {
  const names = (text: string) => [...new Set(text.match(/\bkemari_\w+/g))].sort();
  const exported = names(await metricsOf(reply.engine, { witness }));
  for (const file of ['alerts.yml', 'dashboard.json'])
    expect(exported).toEqual(expect.arrayContaining(names(read(`packaging/monitoring/${file}`))));
  expect(names(read('docs/reference/metrics.md'))).toEqual(exported);
});

test('the dashboard shows every metric that an alert watches', () => {
  const watched = read('packaging/monitoring/alerts.yml').match(/\bkemari_\w+/g) ?? [];
  const shown = dashboard.panels.flatMap(({ targets }) =>
    targets.flatMap(({ expr }) => expr.match(/\bkemari_\w+/g) ?? []),
  );
  expect(watched).toContain('kemari_vm_host_hazard');
  expect(shown).toEqual(expect.arrayContaining(watched));
});

test.each([
  ['9790', '127.0.0.1'],
  ['0.0.0.0:9790', '0.0.0.0'],
  ['[::1]:9790', '::1'],
])('--listen %s', (text, host) => {
  expect(parseListenAddress(text)).toEqual({ host, port: 9790 });
});

test.each(['', ':9790', '70000', 'host:9790', '1.2.3:9790', '::1:9790', '-1'])(
  '--listen "%s" is refused',
  (text) => {
    expect(() => parseListenAddress(text)).toThrow(/invalid --listen/);
  },
);

test('the server answers only GET /metrics, survives a failed collection and reports a busy port', async () => {
  const results = [() => Promise.reject(new Error('broken')), () => Promise.resolve('text\n')];
  const server = await serveMetrics(
    parseListenAddress('0'),
    () => results.shift()?.() ?? Promise.resolve(''),
  );
  onTestFinished(() => void server.close());
  const { address, port } = server.address() as AddressInfo;
  const get = (path: string, method = 'GET') => fetch(`http://${address}:${port}${path}`, { method });
  expect(address).toBe('127.0.0.1');
  expect((await get('/')).status).toBe(404);
  expect((await get('/metrics', 'POST')).status).toBe(405);
  expect((await get('/metrics')).status).toBe(500);
  expect(await (await get('/metrics')).text()).toBe('text\n');
  await expect(serveMetrics({ host: address, port }, () => Promise.resolve(''))).rejects.toThrow(
    /EADDRINUSE/,
  );
});
