import { pino, type Logger } from 'pino';
import { vi } from 'vitest';
import { AgentError } from '../../../../src/common/error.js';
import * as identity from '../../../../src/common/process-identity.js';
import { valuesOf } from '../../../../src/pacemaker/parameter-texts.js';
import * as armingRecord from '../../../../src/state/arming-record.js';
import { initialState, type DurableState } from '../../../../src/state/durable-state.js';
import * as launch from '../../../../src/state/launch.js';
import * as processRecord from '../../../../src/state/process-record.js';
import type { SupervisorParts } from '../../../../src/supervisor/cluster/parts.js';
import type { ResourceState } from '../../../../src/supervisor/instance/resource-state.js';
import { EngineSession } from '../../../../src/supervisor/process/engine-session.js';
import * as settings from '../../../../src/supervisor/settings/settings-reconciler.js';
import type { Supervisor } from '../../../../src/supervisor/supervisor.js';
import type { WitnessCoordinator } from '../../../../src/supervisor/witness/witness-coordinator.js';
import { createSupervisor, UUID } from '../../fake-node.js';
import { Engine } from './engine.js';
import { caller, peerOf, runIn, sleep, type NodeName, type Process } from './process.js';

/** `journal` is a shared disk with a failover journal. */
export const DISKS = ['replicated', 'shared', 'journal'] as const;
export type Disk = (typeof DISKS)[number];

/** A node with a real supervisor. Its engine and its files survive a crash of that supervisor. */
export class Host {
  readonly engine: Engine;
  /** The content of witness.json. */
  arming: armingRecord.Arming | undefined;
  /** The duration of a write of state.json. */
  write_ms = 10;
  is_writable = true;
  #durable: DurableState = { ...initialState(UUID), generation: 1, owner: 'n1', sync: 'protected' };
  #process: Process;
  #supervisor: Supervisor | undefined;
  #isPromoting = false;
  readonly #disk: Disk;
  readonly #log: Logger;

  constructor(node: NodeName, disk: Disk, write: (line: string) => void) {
    this.engine = new Engine(node);
    this.#process = { node, is_alive: false };
    this.#disk = disk;
    this.#log = pino({ base: { node }, timestamp: false }, { write });
  }

  /** Kills the supervisor, if there is one, and starts another. */
  restartSupervisor(): void {
    const { node } = this.#process;
    this.#process.is_alive = this.#isPromoting = false;
    this.#process = { node, is_alive: this.engine.is_alive };
    const disk = {
      load: () => Promise.resolve(this.#durable),
      write: async (next: DurableState) => {
        await sleep(this.write_ms);
        if (!this.is_writable) throw new AgentError('state-unusable', 'state.json cannot be written');
        return (this.#durable = next);
      },
    };
    const shared_disks = this.#disk === 'replicated' ? [] : ['vda'];
    runIn(this.#process, () => {
      this.#supervisor = createSupervisor(disk, { node, peers: [peerOf(node)], shared_disks }, this.#log);
      return this.#supervisor.boot();
    });
  }

  powerOff(): void {
    this.#process.is_alive = this.engine.is_alive = false;
  }

  /** Starts a promote action unless one is running. It ignores the score, because safety must not depend on that. */
  promote(): void {
    if (this.#isPromoting || this.engine.status.state !== 'in-sync') return;
    this.#isPromoting = true;
    runIn(this.#process, async () => {
      await this.#supervisor
        ?.perform({ v: 1, id: 1, command: 'promote', timeout_ms: 60_000 })
        .catch((error: unknown) => {
          if (!(error instanceof AgentError)) throw error;
          this.#log.warn(`the promote has failed: ${String(error)}`);
        });
      await sleep(1000);
      this.#isPromoting = false;
    });
  }
}

/** Gives each supervisor the files, the engine and the parameters of its own host. */
export function mockHosts(hosts: Readonly<Record<NodeName, Host>>, disk: Disk): void {
  const here = () => hosts[caller().node];
  vi.spyOn(armingRecord, 'readArming').mockImplementation(() => Promise.resolve(here().arming));
  vi.spyOn(armingRecord, 'writeArming').mockImplementation(async (_directory, record) => {
    await sleep(2);
    here().arming = record;
  });
  vi.spyOn(launch, 'readSpec').mockResolvedValue({ machine: { disks: [], interfaces: [] } } as never);
  vi.spyOn(identity, 'isAlive').mockImplementation(() => here().engine.is_alive);
  vi.spyOn(processRecord, 'readProcessRecord').mockImplementation(() => {
    const { session, status } = here().engine;
    return Promise.resolve({ engine: session.engine, promoted: status.role === 'primary' });
  });
  vi.spyOn(EngineSession, 'attach').mockImplementation((_engine, _qemu, _paths, owner) => {
    const [process, { engine }] = [caller(), here()];
    engine.on('change', () => {
      runIn(process, owner.onEvent.bind(owner, { event: 'state', state: engine.status.state } as never));
    });
    return Promise.resolve(engine.session as unknown as EngineSession);
  });
  function reconciler({ store }: SupervisorParts, { journal }: ResourceState, witness: WitnessCoordinator) {
    const reconcile = async () => {
      store.update({ failover_while_busy: true });
      await journal.configure(disk === 'journal' ? 64 : 0);
      await witness.configure(valuesOf('vm1', { witness: 'w' }));
    };
    const skip = (): undefined => undefined;
    return { reconcile, checkParameters: skip, checkDomain: skip, checkKey: skip, checkReconnect: skip };
  }
  vi.spyOn(settings, 'SettingsReconciler').mockImplementation(reconciler);
}
