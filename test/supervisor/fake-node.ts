// A supervisor between a fake engine and a fake cluster. The test that uses it must mock the modules that loop.test.ts
// mocks, so that nothing waits for real time or real I/O.
import { readFileSync } from 'node:fs';
import { execa } from 'execa';
import { pino, type Logger } from 'pino';
import { vi } from 'vitest';
import { AgentError } from '../../src/common/error.js';
import { pathsOf } from '../../src/common/paths.js';
import { parseXml } from '../../src/common/xml.js';
import type { EngineStatus } from '../../src/engine/messages.js';
import { viewCluster } from '../../src/pacemaker/cluster-view.js';
import { clusterView, mayHaveConstraint } from '../../src/pacemaker/dc-query.js';
import { initialState, type DurableState, type DurableStore } from '../../src/state/durable-state.js';
import type { Launch } from '../../src/state/launch.js';
import { StateStore } from '../../src/state/store.js';
import { ClusterReader } from '../../src/supervisor/cluster/cluster-reader.js';
import { OwnAttributes } from '../../src/supervisor/cluster/own-attributes.js';
import { Store } from '../../src/supervisor/model/store.js';
import { EngineSession, type SessionOwner } from '../../src/supervisor/process/engine-session.js';
import { Supervisor } from '../../src/supervisor/supervisor.js';
import { ZERO_TOTALS } from '../fixtures/evidence.js';

export const UUID = '11111111-2222-4333-8444-555555555555';
const CIB = readFileSync(new URL('../fixtures/cib/protected.xml', import.meta.url), 'utf8');

/** The cluster tools of n1. Each takes 10 ms. */
export class FakeCluster {
  /** By name, then by node. */
  readonly attributes = new Map<string, Map<string, string>>();
  /** `NAME=VALUE` for each write of an attribute, with an empty value for a deletion. */
  writes: { readonly text: string; readonly is_private: boolean }[] = [];
  /** All other calls: the tool, and the attribute or scope of a query. */
  calls: string[] = [];
  /** This tool does not answer until its timeout. */
  hung: string | undefined;
  is_quorate = true;
  has_constraint = false;

  constructor() {
    vi.mocked(execa).mockImplementation(this.#run.bind(this) as never);
    vi.mocked(clusterView).mockImplementation(() => {
      this.calls.push('cibadmin');
      return Promise.resolve(viewCluster(parseXml(CIB), 'vm1'));
    });
    vi.mocked(mayHaveConstraint).mockImplementation(() => {
      this.calls.push('cibadmin local');
      return Promise.resolve(this.has_constraint);
    });
  }

  own(name: string): string | undefined {
    return this.attributes.get(name)?.get('n1');
  }

  set(name: string, node: string, value: string | undefined): void {
    const values = this.attributes.get(name) ?? new Map<string, string>();
    if (value === undefined) values.delete(node);
    else values.set(node, value);
    this.attributes.set(name, values);
  }

  async #run(tool: string, args: readonly string[], { timeout }: { timeout: number }): Promise<object> {
    const isHung = tool === this.hung;
    await new Promise((resolve) => setTimeout(resolve, isHung ? timeout : 10));
    if (isHung) return { failed: true, timedOut: true, stderr: '' };
    const option = (flag: string) => (args.includes(flag) ? args[args.indexOf(flag) + 1] : undefined);
    const name = option('-n') ?? '';
    if (tool === 'attrd_updater' && !args.includes('-Q')) {
      const value = option('-U') ?? option('-B');
      this.writes.push({ text: `${name}=${value ?? ''}`, is_private: args.includes('-p') });
      this.set(name, option('-N') ?? '', value);
      return { stdout: '' };
    }
    this.calls.push(`${tool} ${option('--scope') ?? name}`.trim());
    const found = [...(this.attributes.get(name) ?? [])].map(
      ([host, value]) => `<attribute host="${host}" value='${value}'/>`,
    );
    const stdout = {
      attrd_updater: `<result>${found.join('')}</result>`,
      crm_node: this.is_quorate ? '1' : '0',
      crmadmin: args.includes('--status') ? 'S_IDLE' : 'n1',
      cibadmin: '<cib/>',
    }[tool];
    return { stdout: stdout ?? '' };
  }
}

/** An engine's status without its role, its state and its peer. */
export const HEALTHY_ENGINE = {
  ...{ engine_id: 'e1', generation: 1, guest: 'running', swap_generation: null, sync_progress: null },
  ...{ crash: null, last_error: null, paused_for: null, half_copies: false, data_thread_idle_ms: 0 },
  ...{ disks_wait_ms: 0, disks_refuse: false, disks_unreadable: false, ack_wait_ms: 0, tuning: {} },
  totals: ZERO_TOTALS,
} as unknown as EngineStatus;

export function createSupervisor(
  disk: Partial<DurableStore>,
  settings: Partial<Launch>,
  log: Logger,
  store = new Store(),
): Supervisor {
  const paths = pathsOf('vm1', { KEMARI_RUN_DIR: '/nonexistent', KEMARI_STATE_DIR: '/nonexistent' });
  const launch: Launch = {
    ...{ version: 1, resource: 'vm1', node: 'n1', peers: ['n2'], vm_uuid: UUID, log_level: 'info' },
    ...{ allow_unfenced: false, boot_elsewhere: false, copies: 'written', shared_disks: [], ...settings },
  };
  const withoutMergedJournal = (state: DurableState) => Promise.resolve(state);
  const stateStore = new StateStore(paths, launch, { withoutMergedJournal, ...disk } as never, log);
  const cluster = new ClusterReader('vm1');
  const attributes = new OwnAttributes(launch, cluster, log);
  return new Supervisor({
    launch,
    paths,
    engine_executable: '',
    stateStore,
    store,
    cluster,
    attributes,
    log,
  });
}

export class FakeNode {
  readonly cluster = new FakeCluster();
  readonly store = new Store();
  readonly supervisor: Supervisor;
  /** The node's score when the engine received its demote command. */
  scoreAtDemote: string | undefined;
  #owner: SessionOwner | undefined;
  #engine = HEALTHY_ENGINE;

  constructor(state: EngineStatus['state']) {
    this.#become(state);
    const disk = {
      open: () =>
        Promise.resolve<DurableState>({
          ...initialState(UUID),
          generation: 1,
          owner: 'n2',
          sync: 'outdated',
        }),
      write: (next: DurableState) => Promise.resolve(next),
    };
    const done = () => Promise.resolve();
    const session = {
      ...{ acceptGenerations: done, admitReplica: done, checkGuest: done, stop: done },
      ...{ abandonCommand: () => undefined, expectEnd: () => undefined, kill: () => Promise.resolve([]) },
      engine: { pid: 2 ** 30, start_time: 0 },
      status: () => Promise.resolve(this.#engine),
      demote: () => {
        this.scoreAtDemote = this.cluster.own('master-vm1');
        this.#become('in-sync');
        return Promise.resolve('swapped');
      },
    };
    vi.spyOn(EngineSession, 'start').mockImplementation((_executable, _generations, _paths, owner) => {
      this.#owner = owner;
      return Promise.resolve(session as unknown as EngineSession);
    });
    this.supervisor = createSupervisor(disk, {}, pino({ enabled: false }), this.store);
    void this.supervisor.boot();
  }

  /** Changes the engine's state, and sends the event. */
  enter(state: EngineStatus['state'], change: Partial<EngineStatus> = {}): void {
    this.#become(state, change);
    this.#owner?.onEvent({ event: 'state', state } as never);
  }

  disconnect(): void {
    this.enter(this.#engine.state, { peer: { ...this.#engine.peer, connected: false } });
  }

  killEngine(): void {
    this.#owner?.onLost(new AgentError('engine-failed', 'QEMU exited'));
  }

  #become(state: EngineStatus['state'], change: Partial<EngineStatus> = {}): void {
    const role = ['solo', 'syncing', 'protected', 'frozen'].includes(state) ? 'primary' : 'secondary';
    const connected = !['empty', 'solo', 'frozen'].includes(state);
    const peer = { connected, silent: false, silence_ms: 0, node: 'n2', engine_id: 'e2', connections: 1 };
    this.#engine = { ...this.#engine, role, state, peer, ...change };
  }
}
