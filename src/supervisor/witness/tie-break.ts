// A quorum device chooses between two equal halves of the cluster by node id. Pacemaker could then fence the node that has
// the only copy of the guest. That node therefore makes the device prefer it.
import type { Logger } from 'pino';
import { limits } from '../../common/limits.js';
import {
  hasPreference,
  preferNode,
  preferredNodes,
  withdrawPreference,
} from '../../pacemaker/device-preference.js';
import { corosyncMembers, quorumVotes } from '../../pacemaker/quorum-votes.js';
import { AttributeReconciler } from '../cluster/attribute-reconciler.js';

const PREFERRED = 'preferred';

/** Runs no tool until the first `want`. */
export class TieBreak {
  readonly #preference: AttributeReconciler;
  readonly #node: string;
  /** The peer was still a member of the cluster when this node, and no other, had the preference. */
  #isInTime = false;

  constructor(run_dir: string, node: string, log: Logger) {
    this.#node = node;
    this.#preference = new AttributeReconciler(
      {
        read: async () => ((await hasPreference(run_dir, node)) ? PREFERRED : undefined),
        write: (value) => (value === null ? withdrawPreference(run_dir) : preferNode(run_dir)),
      },
      (message) => {
        log.warn(`failed to update the quorum device's preference for this node: ${message}`);
      },
    );
  }

  get isWanted(): boolean {
    return this.#preference.wanted !== null;
  }

  /** The first call also removes a preference that an earlier supervisor has left. */
  want(isWanted: boolean): void {
    this.#isInTime &&= isWanted;
    this.#preference.want(isWanted ? PREFERRED : null);
  }

  /** Waits a limited time for the removal, so that the supervisor does not exit in the middle of it. */
  async withdraw(): Promise<void> {
    if (this.isWanted) this.want(false);
    await this.#preference.settle(limits.cluster_tool_ms);
  }

  /** Restores a preference that a reload or a restart of the cluster has removed. Never throws. */
  async verify(): Promise<void> {
    if (this.isWanted) await this.#preference.verify().catch(() => undefined);
  }

  /**
   * Whether this node wins a tie against the peer. A preference that follows the loss of the peer's membership comes too
   * late for that vote. One that another node also has, for another VM, decides nothing. This node must then have the
   * vote already, because the device keeps it with the active half.
   * Never throws.
   */
  async winsAgainst(peer_id: number): Promise<boolean> {
    await this.#preference.settle(limits.cluster_tool_ms);
    if (!this.isWanted || !this.#preference.isSettled) return false;
    if (this.#isInTime) return true;
    const rivals = (await preferredNodes()).filter((node) => node !== this.#node);
    const isMember = await corosyncMembers();
    if (isMember(peer_id)) return (this.#isInTime = this.#preference.wanted !== null && rivals.length === 0);
    return (await quorumVotes())?.members.every(({ id }) => id !== peer_id) ?? false;
  }
}
