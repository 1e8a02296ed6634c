import { messageOf } from '../../common/error.js';
import { decideCopies, type CopiesDecision } from '../../fencing/promotion/decide-copies.js';
import type { NodeStates } from '../../state/attribute.js';
import { findReplacedDisk, readCopies, type DiskCopy } from '../../state/disk-copies.js';
import type { DurableState } from '../../state/durable-state.js';
import type { ForcedBoot } from '../../state/forced-boot.js';
import { syncPointsOf, type SyncPoints } from '../../state/sync-points.js';
import type { SupervisorParts } from '../cluster/parts.js';
import { syncPointsAttribute } from './attributes.js';

/** Publishes the history of this node's copies while no node has the guest, and collects that of the peers. */
export class CopiesWatch {
  readonly #parts: SupervisorParts;
  #hasSeenGuest = false;

  constructor(parts: SupervisorParts) {
    this.#parts = parts;
  }

  /**
   * The points advance while a node has the guest, so the published ones would soon look like a rollback. A replaced disk
   * that has not been chosen must not keep the guest from booting again after a crash.
   */
  guestRuns(): void {
    const { launch, store } = this.#parts;
    this.#hasSeenGuest = true;
    if (launch.copies !== 'none') store.update({ replaced: null });
    this.#withdrawPoints();
  }

  /** Runs while no node has the guest in memory. Never throws. */
  async query(
    durable: DurableState,
    peer_disks: NodeStates,
    records: readonly ForcedBoot[],
  ): Promise<CopiesDecision> {
    const { launch, paths, engine_executable, store, cluster } = this.#parts;
    const { resource, node: me } = launch;
    let copies: DiskCopy[];
    try {
      copies = await readCopies(paths, engine_executable);
    } catch (error) {
      // The published history stays, because the disks of an empty engine do not change.
      const refusal = messageOf(error);
      const advice = { reason: `${me} cannot tell whether its disks are current`, next_step: refusal };
      return { is_behind: false, wait: { refusal, advice } };
    }
    const replaced = await this.#exchangeReplaced(copies, durable);
    const points = await this.#exchangePoints(copies);
    const inconsistent = new Set(replaced.size > 0 ? (await cluster.attribute('inconsistency')).keys() : []);
    return decideCopies({
      resource,
      clone: store.model.clone ?? `${resource}-clone`,
      me,
      durable,
      peer_disks,
      points,
      replaced,
      inconsistent,
      boot_elsewhere: launch.boot_elsewhere,
      // With shared disks, all eras have written to the same copy.
      records: launch.copies === 'none' ? [] : records,
    });
  }

  async #exchangeReplaced(
    copies: readonly DiskCopy[],
    { generation }: DurableState,
  ): Promise<ReadonlyMap<string, string>> {
    const { launch, store, attributes, cluster } = this.#parts;
    if (launch.copies === 'none') return new Map();
    const own = generation > 0 ? findReplacedDisk(copies) : undefined;
    store.update({ replaced: this.#hasSeenGuest ? null : (own ?? null) });
    if (generation === 0) return new Map();
    // Pacemaker may promote a peer as soon as this instance has started.
    if (own !== undefined) await attributes.settle(['replaced']);
    const replaced = new Map(await cluster.attribute('replaced'));
    if (own === undefined) replaced.delete(launch.node);
    else replaced.set(launch.node, own);
    return replaced;
  }

  async #exchangePoints(copies: readonly DiskCopy[]): Promise<ReadonlyMap<string, SyncPoints>> {
    const { launch, store, attributes, cluster } = this.#parts;
    const own = syncPointsOf(copies);
    if (!own) {
      this.#withdrawPoints();
      return new Map();
    }
    store.update({ sync_points: JSON.stringify(own) });
    // A peer takes a node state without points as a node that has none.
    await attributes.settle(['sync_points']);
    const published = syncPointsAttribute.parse(await cluster.attribute('sync_points'));
    return new Map([...published, [launch.node, own]]);
  }

  #withdrawPoints(): void {
    const { launch, store } = this.#parts;
    if (launch.copies !== 'none' || store.model.sync_points !== undefined)
      store.update({ sync_points: null });
  }
}
