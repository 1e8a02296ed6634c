import type { BootEvidence } from '../../fencing/promotion/evidence.js';
import type { NodeStates } from '../../state/attribute.js';
import { findReplacedDisk } from '../../state/disk-lineage.js';
import type { SupervisorParts } from '../cluster/parts.js';
import { findReplacedPeer, hasIntactPeer } from './decide-replaced.js';

/** Publishes a replaced disk of this node, and finds the replaced disks that make a cold boot wait for a choice. */
export class ReplacedWatch {
  readonly #parts: SupervisorParts;
  #hasSeenGuest = false;

  constructor(parts: SupervisorParts) {
    this.#parts = parts;
  }

  /** A disk that has not been chosen must not keep the guest from booting again after a crash. */
  guestRuns(): void {
    this.#hasSeenGuest = true;
    if (this.#parts.launch.copies !== 'none') this.#parts.store.update({ replaced: null });
  }

  /** Runs while no node has the guest in memory. Never throws. */
  async query(
    generation: number,
    peers: NodeStates,
  ): Promise<Pick<BootEvidence, 'replaced_disk' | 'replaced_peer'>> {
    const { launch, paths, store, attributes, cluster } = this.#parts;
    if (launch.copies === 'none') return {};
    const own = generation > 0 ? await findReplacedDisk(paths) : undefined;
    store.update({ replaced: this.#hasSeenGuest ? null : (own ?? null) });
    if (generation === 0) return {};
    // Pacemaker may promote a peer as soon as this instance has started.
    if (own !== undefined) await attributes.settle(['replaced']);
    const replaced = await cluster.attribute('replaced');
    if (own === undefined && replaced.size === 0) return {};
    const inconsistent = new Set((await cluster.attribute('inconsistency')).keys());
    if (own === undefined)
      return { replaced_peer: findReplacedPeer(generation, peers, replaced, inconsistent) };
    return hasIntactPeer(peers, new Set([...inconsistent, ...replaced.keys()])) ? { replaced_disk: own } : {};
  }
}
