// npm run bench -- --agent: measures the agent's overhead and compares it with VirtualDomain.
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { quantile } from 'simple-statistics';
import { PROJECT } from '../../lab/project.js';
import { compile } from '../load/compile.js';
import type { Results } from '../report/results.js';
import { orderOf } from '../rounds.js';
import type { Settings } from '../settings.js';
import { ratios } from '../statistics.js';
import { CALLERS, callsOf, type Call, type Caller } from './calls.js';
import type { AgentFixture } from './fixture.js';
import { sendStatusRequests, sampleSupervisor } from './supervisor.js';

/** Unmeasured calls that warm the page cache. */
const WARM_UP_CALLS = 3;

/** Times the Kemari and VirtualDomain actions in alternating rounds. */
async function measureCalls(fixture: AgentFixture, settings: Settings, results: Results): Promise<void> {
  await mkdir(join(PROJECT, 'cache/bench'), { recursive: true });
  await compile('times', join(PROJECT, 'cache/bench'));
  const host = fixture.lab.node(fixture.primary);
  for (const caller of CALLERS) await callsOf(host, caller, WARM_UP_CALLS);
  const rounds = new Map<Caller['name'], Call[][]>(CALLERS.map(({ name }) => [name, []]));
  for (let round = 0; round < settings.rounds; round += 1) {
    for (const caller of orderOf(CALLERS, round))
      rounds.get(caller.name)?.push(await callsOf(host, caller, settings.agent_calls));
  }
  const of = (name: Caller['name'], time: keyof Call, share: number): number[] =>
    (rounds.get(name) ?? []).map((calls) =>
      quantile(
        calls.map((one) => one[time]),
        share,
      ),
    );
  const row = (what: string, name: Caller['name']): readonly [wall: number, cpu: number] => {
    const wall = results.record(`${what}: p50`, 'ms', of(name, 'wall_ms', 0.5)).median;
    const cpu = results.record(`${what}: CPU time, p50`, 'ms', of(name, 'cpu_ms', 0.5)).median;
    results.record(`${what}: p99`, 'ms', of(name, 'wall_ms', 0.99));
    return [wall, cpu];
  };
  const [monitor, monitorCpu] = row('ocf:kemari:vm monitor', 'monitor');
  const [virtualDomain] = row('ocf:heartbeat:VirtualDomain monitor', 'VirtualDomain');
  const [metaData] = row('ocf:kemari:vm meta-data', 'meta-data');
  const [node] = row('Node.js startup', 'node');
  results.figure('monitor_ms', monitor);
  results.figure('monitor_cpu_ms', monitorCpu);
  results.figure(
    'monitor_of_virtualdomain',
    ratios(of('monitor', 'wall_ms', 0.5), of('VirtualDomain', 'wall_ms', 0.5)).median,
  );
  results.figure('virtualdomain_ms', virtualDomain);
  results.figure('metadata_ms', metaData);
  results.figure('node_ms', node);
}

/** Measures supervisor memory after many requests, and CPU use with an idle guest. Reports the worse node. */
async function measureSupervisors(
  fixture: AgentFixture,
  settings: Settings,
  results: Results,
): Promise<void> {
  const hosts = [fixture.primary, fixture.secondary].map((name) => fixture.lab.node(name));
  for (const host of hosts) await sendStatusRequests(host, settings.agent_requests);
  const started = process.hrtime.bigint();
  const before = await Promise.all(hosts.map(sampleSupervisor));
  await sleep(settings.agent_idle_ms);
  const after = await Promise.all(hosts.map(sampleSupervisor));
  const seconds = Number(process.hrtime.bigint() - started) / 1e9;
  const percents = after.map(
    ({ cpu_seconds }, index) => ((cpu_seconds - (before[index]?.cpu_seconds ?? NaN)) / seconds) * 100,
  );
  const resident = after.map(({ resident_mib }) => resident_mib);
  results.record('supervisors: RSS', 'MiB', resident);
  results.record(
    'supervisors: PSS',
    'MiB',
    after.map((one) => one.proportional_mib),
  );
  results.record('supervisors: idle CPU', '%', percents);
  results.figure('supervisor_mib', Math.max(...resident));
  results.figure('supervisor_cpu_percent', Math.max(...percents));
}

export interface AgentBenchmark {
  readonly name: string;
  readonly title: string;
  readonly run: (fixture: AgentFixture, settings: Settings, results: Results) => Promise<void>;
}

export const AGENT: readonly AgentBenchmark[] = [
  {
    name: 'agent-calls',
    title: 'monitor and meta-data, compared with VirtualDomain',
    run: measureCalls,
  },
  {
    name: 'agent-supervisor',
    title: 'supervisor memory and idle CPU after repeated status requests',
    run: measureSupervisors,
  },
];
