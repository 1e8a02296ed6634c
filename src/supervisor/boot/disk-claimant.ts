import { wallClock } from '../../common/clock.js';
import { AgentError, messageOf } from '../../common/error.js';
import { SerialQueue } from '../../common/serial-queue.js';
import { runsGuest, type EngineStatus } from '../../engine/messages.js';
import { isComplete } from '../../fencing/decide.js';
import { readStoredClaim, storeClaim, USED_BEFORE_CLAIMS, type ClaimedDisk } from '../../ownership/claim.js';
import { disksOfMachine, keyDisks } from '../../ownership/disk-keys.js';
import { conflictError, findConflict, type Conflict } from '../../ownership/find-owner.js';
import { readSpec } from '../../state/launch.js';
import type { SupervisorParts } from '../cluster/parts.js';

/** Publishes and stores this instance's disk claim. Only a cold boot waits for it. */
export class DiskClaimant {
  readonly #parts: SupervisorParts;
  readonly #updates = new SerialQueue();
  #hasGuest: boolean | undefined;
  #boot: 'none' | 'announced' | 'acquired' = 'none';

  constructor(parts: SupervisorParts) {
    this.#parts = parts;
  }

  /** A replica holds the disks too, so a failover or a move does not interrupt the claim. */
  see(engine: EngineStatus): void {
    const hasGuest = runsGuest(engine.state) || isComplete(engine);
    const isBootOver = this.#boot !== 'none' && !this.#parts.store.isIn('promote');
    if (hasGuest === this.#hasGuest && !isBootOver) return;
    [this.#hasGuest, this.#boot] = [hasGuest, 'none'];
    this.#update().catch((error: unknown) => {
      this.#parts.log.warn(
        { error: messageOf(error) },
        'failed to store the disk claim: check the state directory',
      );
    });
  }

  /** @throws AgentError unavailable: the cluster does not answer; refused: it rejects the claim */
  async findConflict(): Promise<Conflict | undefined> {
    const disks = await this.#update();
    if (disks.length === 0) return undefined;
    const { launch, attributes } = this.#parts;
    const isSettled = await attributes.settle(['disk_claim']);
    // A promote that retried would hold up the whole cluster.
    if (!isSettled && attributes.rejection !== undefined)
      throw new AgentError('refused', attributes.rejection);
    // All nodes apply attribute updates in one order. Of two VMs that see their own claim, one also sees the other's.
    if (this.#boot !== 'none' && !(await this.#isPublished()))
      throw new AgentError('unavailable', 'the cluster has not accepted the disk claim yet: check crm_mon');
    return await findConflict({ ...launch, env: process.env }, disks);
  }

  /** Holds the disks for the cold boot of the current promote. @throws AgentError refused, unavailable */
  async acquire(): Promise<void> {
    if (this.#boot === 'acquired') return;
    this.#boot = 'announced';
    const conflict = await this.findConflict();
    if (conflict) throw conflictError(conflict, this.#parts.launch.resource);
    this.#boot = 'acquired';
  }

  async #isPublished(): Promise<boolean> {
    const { launch, cluster, store, attributes } = this.#parts;
    if ((await cluster.attribute('disk_claim')).get(launch.node) === store.model.disk_claim) return true;
    await attributes.verify('disk_claim');
    return false;
  }

  /** Identifies the disks again, because the operator may have replaced one. */
  #update(): Promise<ClaimedDisk[]> {
    const { launch, paths, store, stateStore } = this.#parts;
    return this.#updates.run(async () => {
      const keyed = await keyDisks(disksOfMachine((await readSpec(paths)).machine), launch.node);
      const stored = keyed.length === 0 || this.#hasGuest ? undefined : await readStoredClaim(paths);
      const lastUse = (name: string) => {
        if (this.#hasGuest) return wallClock();
        if (stored) return stored.disks.find((disk) => disk.name === name)?.used_ms;
        return stateStore.known().generation > 0 ? USED_BEFORE_CLAIMS : undefined;
      };
      const disks = keyed.map((disk) => ({ ...disk, used_ms: lastUse(disk.name) }));
      const is_held = this.#hasGuest === true || this.#boot !== 'none';
      store.update({ disk_claim: JSON.stringify({ disks, is_held }) });
      if (this.#hasGuest && disks.length > 0) await storeClaim(paths, disks);
      return disks;
    });
  }
}
