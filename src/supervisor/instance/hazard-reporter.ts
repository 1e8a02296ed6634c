import { monotonic } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { runsGuest, type EngineStatus } from '../../engine/messages.js';
import { formatHazards, type HostHazard } from '../../state/hazard-attribute.js';
import type { SupervisorParts } from '../cluster/parts.js';
import { RamMismatches } from '../health/ram-mismatches.js';
import { ReadErrors } from '../health/read-errors.js';
import { describeDelay, ReplyDelay, type Delay } from '../health/reply-delay.js';
import type { ReplicaWatch } from '../health/replica-watch.js';
import { DirectoryProbe } from '../health/directory-probe.js';
import { attributeText } from '../model/condition.js';
import { pairedEngine, type Model } from '../model/model.js';

const EJECTED: HostHazard = {
  reason:
    'the guest has ejected a PCI device, such as a disk or an interface, and a reboot does not bring it back',
  cause: { code: 'device-ejected' },
};

/** The finding applies only to the connection during which it was made. */
function reconnectFinding(model: Model): HostHazard | undefined {
  const found = model.next_boot?.reconnect;
  if (!found || found.connections !== pairedEngine(model)?.peer.connections) return undefined;
  return { reason: found.reason, cause: found.cause };
}

/** Reports what is wrong with this host or with the secondary although the guest may be protected. */
export class HazardReporter {
  readonly #mismatches: RamMismatches;
  readonly #readErrors: ReadErrors;
  readonly #parts: SupervisorParts;
  readonly #needs: ReplicaWatch;
  readonly #directories: readonly DirectoryProbe[];
  readonly #delay = new ReplyDelay();
  #reported: readonly HostHazard[] = [];

  constructor(parts: SupervisorParts, needs: ReplicaWatch) {
    this.#parts = parts;
    this.#needs = needs;
    this.#mismatches = new RamMismatches(parts.paths.state_dir);
    this.#readErrors = new ReadErrors(parts.paths.state_dir);
    this.#directories = [parts.paths.state_dir, parts.paths.run_dir].map((path) => new DirectoryProbe(path));
  }

  get delay(): Delay | undefined {
    return this.#delay.current;
  }

  /** Clears the hazards that last until `kemari verify --clear`, and returns their counts. */
  async clear(): Promise<{ pages: number; read_errors: number }> {
    return { pages: await this.#mismatches.clear(), read_errors: await this.#readErrors.clear() };
  }

  /** Runs about once a second, with the last engine status. */
  tick(engine: EngineStatus | undefined): void {
    const { store, log } = this.#parts;
    if (!store.isActive) return;
    for (const directory of this.#directories) void directory.check();
    if (engine)
      Promise.all([this.#mismatches.see(engine), this.#readErrors.see(engine)]).catch((error: unknown) => {
        log.warn({ error: messageOf(error) }, 'failed to record a RAM mismatch or a read error');
      });
    this.#delay.see(engine?.state === 'protected' ? engine.totals.delays : undefined, monotonic());
    const [before, hazards] = [this.#reported, this.#hazards(engine?.peer.node ?? 'the secondary')];
    if (engine?.device_ejected) hazards.push(EJECTED);
    const lacks = (list: readonly HostHazard[]) => (one: HostHazard) =>
      !list.some(({ cause }) => cause?.code === one.cause?.code);
    for (const { reason } of hazards.filter(lacks(before))) log.warn({ trouble: reason }, 'hazard');
    for (const { reason } of before.filter(lacks(hazards)))
      log.info({ trouble: reason }, 'the hazard has ended');
    this.#reported = hazards;
    store.update({ hazards: formatHazards(hazards) });
  }

  /** The findings expire when the instance loses the guest or its replica. */
  #nextBootHazards(): HostHazard[] {
    const { model } = this.#parts.store;
    const { next_boot, observation, port_trouble } = model;
    const state = observation?.engine?.state;
    if (!next_boot || !(runsGuest(state) || state === 'in-sync')) return [];
    // A start needs the disks and the guest's network too. Their own checks name the better remedies.
    const start = (this.#needs.lack ?? this.#needs.problem ?? port_trouble) ? undefined : next_boot.start;
    const peers = state === 'protected' ? next_boot.peers : undefined;
    // A start needs a usable key too, so one cause would otherwise give two hazards.
    const reconnect = start ? undefined : reconnectFinding(model);
    return [start ?? next_boot.medium, next_boot.records, peers, reconnect].filter(
      (one) => one !== undefined,
    );
  }

  #hazards(peer: string): HostHazard[] {
    const { node } = this.#parts.launch;
    const [{ delay }, { lack }] = [this, this.#needs];
    const problem = this.#directories.find((one) => one.problem !== undefined)?.problem;
    const hazards: HostHazard[] = delay ? [describeDelay(delay, peer)] : [];
    if (lack) {
      const code = lack.is_lost ? 'image-lost' : 'need-missing';
      hazards.push({ reason: `${node} runs the guest, but ${lack.reason}`, cause: { code } });
    }
    hazards.push(...this.#nextBootHazards());
    for (const found of [this.#mismatches.problem(node), this.#readErrors.problem(node)])
      if (found) hazards.push(found);
    if (problem !== undefined)
      hazards.push({ reason: `on ${node}, ${problem}`, cause: { code: 'directory-unwritable' } });
    return hazards.map((one) => ({ ...one, reason: attributeText(one.reason) }));
  }
}
