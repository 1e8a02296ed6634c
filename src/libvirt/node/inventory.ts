// Reads the domains from the supervisors and the cluster, at a bounded rate.
import { bounded } from '../../common/bounded.js';
import { monotonic } from '../../common/clock.js';
import { AgentError } from '../../common/error.js';
import { isValidResourceName, pathsOf, type Environment } from '../../common/paths.js';
import { isAlive } from '../../common/process-identity.js';
import { readConfigFile } from '../../config/read-config.js';
import { isPausedForPeer, runsGuest, type EngineStatus } from '../../engine/messages.js';
import { localResources, readLocalInstance } from '../../monitoring/local-instance.js';
import { readOverview } from '../../monitoring/overview.js';
import { vmResources } from '../../pacemaker/resources.js';
import { cibConfiguration } from '../../pacemaker/tools.js';
import { readChangedMedia } from '../../state/changed-media.js';
import { readProcessRecord } from '../../state/process-record.js';
import { readRunningDefinition } from '../../state/running-definition.js';
import type { Domain } from '../domain.js';
import { libvirtLimits } from '../limits.js';
import { describeDomain, type ClusterVm, type LocalGuest } from './describe.js';
import { vncListener } from './proc.js';

function guestState(engine: EngineStatus): LocalGuest['state'] | undefined {
  if (engine.state === 'parked') return 'paused';
  if (!runsGuest(engine.state)) return undefined;
  if (engine.crash !== null) return engine.crash === 'panic' ? 'panicked' : 'watchdog-paused';
  if (isPausedForPeer(engine) && engine.paused_for === 'freeze') return 'paused';
  return engine.promotion_us === null ? 'booted' : 'arrived';
}

interface Instance {
  readonly resource: string;
  readonly engine_state: string | undefined;
  readonly has_live_replica: boolean;
  readonly guest: LocalGuest | undefined;
}

async function readInstance(resource: string, env: Environment, known?: LocalGuest): Promise<Instance> {
  const paths = pathsOf(resource, env);
  const { engine, details } = await readLocalInstance(resource, env);
  const has_live_replica = engine?.state === 'in-sync' && engine.peer.connected;
  const found = { resource, engine_state: engine?.state, has_live_replica, guest: undefined };
  // The guest keeps running while its supervisor restarts.
  const { qemu, promoted } = await readProcessRecord(paths);
  const unsupervised = promoted && qemu && isAlive(qemu) ? (known?.state ?? 'booted') : undefined;
  const [state, qemu_pid] = engine ? [guestState(engine), engine.qemu_pid] : [unsupervised, qemu?.pid];
  if (state === undefined || typeof qemu_pid !== 'number') return found;
  const running = await readRunningDefinition(paths);
  if (!running) return found;
  const { xml, machine, vnc_address } = running;
  const knownPort = known?.qemu_pid === qemu_pid ? known.vnc?.port : undefined;
  const port = vnc_address === undefined ? undefined : (knownPort ?? (await vncListener(qemu_pid)));
  const vnc = vnc_address === undefined || port === undefined ? undefined : { address: vnc_address, port };
  const cdroms = engine?.drives?.flatMap((drive) =>
    drive.kind === 'cdrom' ? [[drive.name, drive.medium] as const] : [],
  );
  const media = cdroms ? Object.fromEntries(cdroms) : (known?.media ?? {});
  const pending_changes = details.pending_changes ?? [];
  return { ...found, guest: { qemu_pid, state, xml, machine, media, vnc, pending_changes } };
}

/** @throws AgentError unavailable if neither Pacemaker nor a supervisor knows a VM */
async function readCluster(env: Environment, instances: readonly Instance[]): Promise<ClusterVm[]> {
  const [{ cluster, vms }, resources] = await Promise.all([
    readOverview(env),
    cibConfiguration().then(vmResources, () => []),
  ]);
  if (typeof cluster === 'string' && vms.length === 0)
    throw new AgentError('unavailable', `Pacemaker does not answer: run pcs cluster start (${cluster})`);
  const status = typeof cluster === 'string' ? undefined : cluster;
  const read = vms
    .filter(({ resource }) => isValidResourceName(resource))
    .map(async ({ resource, protection }): Promise<ClusterVm> => {
      const { state, primary, reason, next_step, nodes } = protection;
      const config = resources.find(({ id }) => id === resource)?.parameters.get('config');
      const path = config === undefined || config === '' ? `/etc/kemari/${resource}.xml` : config;
      const is_enabled = status?.vms.find(({ id }) => id === resource)?.disabled !== true;
      const hasInstance = status?.instances.some((one) => one.resource === resource && one.managed) === true;
      return {
        ...{ resource, is_enabled, is_stopping: !is_enabled && hasInstance },
        has_live_replica: instances.some((one) => one.resource === resource && one.has_live_replica),
        protection: { state, primary, reason, next_step, nodes },
        changed_media: await readChangedMedia(pathsOf(resource, env)),
        xml: await bounded(path, readConfigFile(path), libvirtLimits.file_ms).catch(() => undefined),
      };
    });
  return await Promise.all(read);
}

export class Inventory {
  readonly #env: Environment;
  #instances: readonly Instance[] = [];
  #cluster: { readonly vms: readonly ClusterVm[]; readonly key: string; readonly until: number } | undefined;
  /** The domains and the input from which they were derived. Parsing the XML dominates the cost of a reading. */
  #derived: { readonly key: string; readonly domains: readonly Domain[] } | undefined;
  #reading: Promise<readonly Domain[]> = Promise.resolve([]);
  /** Infinite while a reading is in progress. */
  #validUntil = 0;

  constructor(env: Environment) {
    this.#env = env;
  }

  /** Concurrent and closely spaced calls share one reading, so that no client can flood a supervisor. */
  domains(): Promise<readonly Domain[]> {
    if (monotonic() < this.#validUntil) return this.#reading;
    this.#validUntil = Infinity;
    this.#reading = this.#read().finally(() => {
      this.#validUntil = monotonic() + libvirtLimits.local_valid_ms;
    });
    return this.#reading;
  }

  /** Makes the next reading show the result of a change. */
  async invalidate(): Promise<void> {
    while (this.#validUntil === Infinity) await this.#reading.catch(() => undefined);
    [this.#validUntil, this.#cluster] = [0, undefined];
  }

  async #read(): Promise<readonly Domain[]> {
    const guestOf = (resource: string) => this.#instances.find((one) => one.resource === resource)?.guest;
    const resources = await localResources(this.#env);
    this.#instances = await Promise.all(resources.map((one) => readInstance(one, this.#env, guestOf(one))));
    const localKey = JSON.stringify(this.#instances);
    if (this.#cluster?.key !== localKey || monotonic() >= this.#cluster.until) {
      const vms = await readCluster(this.#env, this.#instances);
      // The other nodes follow a change on this node within moments.
      const isSettled = this.#cluster?.key === localKey && !vms.some(({ is_stopping }) => is_stopping);
      const valid_ms = isSettled ? libvirtLimits.cluster_valid_ms : libvirtLimits.poll_ms;
      this.#cluster = { vms, key: localKey, until: monotonic() + valid_ms };
    }
    const key = localKey + JSON.stringify(this.#cluster.vms);
    if (this.#derived?.key === key) return this.#derived.domains;
    const domains: Domain[] = [];
    for (const vm of this.#cluster.vms) {
      const names = domains.map(({ name }) => name);
      const domain = describeDomain(vm, guestOf(vm.resource), names);
      if (domain) domains.push(domain);
    }
    this.#derived = { key, domains };
    return domains;
  }
}
