// npm run bench -- --cluster: measures failover and switchover downtime, and counts false failovers under CPU load.
import { availableParallelism } from 'node:os';
import { quantile } from 'simple-statistics';
import type { Lab } from '../../lab/lab.js';
import type { LabOptions } from '../../lab/settings.js';
import { assertConnectionIntact } from '../../lab/traffic/answers.js';
import { Traffic } from '../../lab/traffic/traffic.js';
import { ProtectedGuest } from '../../scenarios/protected-guest.js';
import type { Results } from '../report/results.js';
import { repeated } from '../measures/benchmark.js';
import type { Settings } from '../settings.js';
import { FAST, failoverGap, freezeGap, switchoverGap } from './gaps.js';
import { measureIncrementalBackup } from './incremental-backup.js';
import { measureThreeNodes } from './three-nodes.js';

/** Runs `work` with a protected guest on a new cluster. */
async function withGuest(
  options: LabOptions,
  results: Results,
  work: (guest: ProtectedGuest) => Promise<void>,
): Promise<void> {
  const guest = await ProtectedGuest.hosts(options);
  try {
    await guest.create();
    results.accel = (await guest.engine(await guest.primary())).accel;
    await work(guest);
  } finally {
    await guest.lab.down();
  }
}

async function measureFailovers(settings: Settings, results: Results): Promise<void> {
  await withGuest(FAST, results, async (guest) => {
    const gaps = await repeated(settings.failovers, () => failoverGap(guest));
    results.record('power failure to first reply', 'ms', gaps);
    results.figure('failover_p50_ms', quantile(gaps, 0.5));
    results.figure('failover_p95_ms', quantile(gaps, 0.95));
  });
}

/** Corosync's default token and consensus times, and a fence device that takes 5 s. */
async function measureDefaultFailovers(settings: Settings, results: Results): Promise<void> {
  await withGuest({ token_ms: 3000, consensus_ms: 3600, fence_duration_s: 5 }, results, async (guest) => {
    const gaps = await repeated(settings.heavy_rounds, () => failoverGap(guest));
    results.record('power failure to first reply, default timeouts', 'ms', gaps);
  });
}

async function measureFreezes(settings: Settings, results: Results): Promise<void> {
  await withGuest({ token_ms: 1000 }, results, async (guest) => {
    const { power } = guest.lab;
    const crashes = await repeated(settings.heavy_rounds, () =>
      freezeGap(guest, (node) => power.crash(node)),
    );
    results.record("secondary's power failure to first reply", 'ms', crashes);
    const cuts = await repeated(settings.heavy_rounds, async () => {
      const gap_ms = await freezeGap(guest, (node) => power.cut(node, 'sync'));
      for (const node of guest.lab.nodes) await power.uncut(node, 'sync');
      return gap_ms;
    });
    results.record('sync link failure to first reply', 'ms', cuts);
  });
}

async function measureMoves(settings: Settings, results: Results): Promise<void> {
  await withGuest(FAST, results, async (guest) => {
    const gaps = await repeated(settings.moves, () => switchoverGap(guest));
    results.record('switchover downtime', 'ms', gaps);
    results.record('switchover downtime, p95', 'ms', [quantile(gaps, 0.95)]);
    results.figure('move_p50_ms', quantile(gaps, 0.5));
  });
}

/** Runs a busy loop for each CPU. Throws unless they use more than half a CPU in total. */
export async function spin(lab: Lab, span_ms: number): Promise<void> {
  const loops = 'while :; do :; done & '.repeat(availableParallelism());
  const line = `${loops}sleep ${span_ms / 1000}; kill $(jobs -p); wait; times`;
  const times = await lab.client.run(['bash', '-c', line], { timeout_ms: span_ms + 30_000 });
  // The second line reports the CPU time of the shell's children.
  const [, minutes = NaN, seconds = NaN] = (/\n(\d+)m([\d.]+)s/.exec(times) ?? []).map(Number);
  const had_ms = (minutes * 60 + seconds) * 1000;
  if (!(had_ms > span_ms / 2))
    throw new Error(`insufficient load: the busy loops used ${had_ms} ms of CPU in ${span_ms} ms`);
}

/** Counts fencing actions and promotions under CPU load. */
async function measureContention(settings: Settings, results: Results): Promise<void> {
  await withGuest({ token_ms: 1000 }, results, async (guest) => {
    const { lab } = guest;
    const fenced: string[] = [];
    lab.power.watch(({ event, node }) => {
      if (event === 'off') fenced.push(node);
    });
    const promotions = await guest.promotions();
    const traffic = await Traffic.start(lab);
    await spin(lab, settings.contention_ms);
    await traffic.answered(50);
    assertConnectionIntact(await traffic.stop());
    results.figure('false_failovers', fenced.length + (await guest.promotions()) - promotions);
  });
}

export interface ClusterBenchmark {
  readonly name: string;
  readonly title: string;
  readonly run: (settings: Settings, results: Results, progress: (text: string) => void) => Promise<void>;
  /** `--quick` runs this benchmark only if `--only` names it. */
  readonly is_slow?: boolean;
}

export const CLUSTER: readonly ClusterBenchmark[] = [
  {
    name: 'cluster-failover',
    title: 'failover after power loss (token 300 ms, consensus 150 ms)',
    run: measureFailovers,
  },
  {
    name: 'cluster-defaults',
    title: "failover with Corosync's default timeouts and 5 s of fencing",
    run: measureDefaultFailovers,
  },
  {
    name: 'cluster-freeze',
    title: 'loss of the secondary or the sync link (token 1000 ms)',
    run: measureFreezes,
  },
  { name: 'cluster-move', title: 'switchover', run: measureMoves },
  { name: 'cluster-three-nodes', title: 'failover with three nodes and with two', run: measureThreeNodes },
  {
    name: 'cluster-burden',
    title: 'false failovers under CPU load (token 1000 ms)',
    run: measureContention,
  },
  { name: 'cluster-backup', title: 'incremental backup after 1% has changed', run: measureIncrementalBackup },
];
