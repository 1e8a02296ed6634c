// Gives up the replica for protect=false, or for `max_delay` if the secondary delays the guest's replies. The engine only closes
// the link, so the guest continues with the same proof as after a link failure. It also decides when a slow node has recovered.
import { monotonic } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { withEngine } from '../../engine/client.js';
import type { EngineStatus } from '../../engine/messages.js';
import { hasQuorum } from '../../pacemaker/tools.js';
import type { SupervisorParts } from '../cluster/parts.js';
import { describeDelay, type Delay } from '../health/reply-delay.js';
import type { ResourceState } from '../instance/resource-state.js';

export interface AvoidanceEvidence {
  /** 0 if the site prefers protection. Undefined until the parameters are known. */
  readonly max_delay_ms: number | undefined;
  readonly delay: Delay | undefined;
  readonly engine: Pick<EngineStatus, 'state' | 'avoided_peers'>;
  /** This host has a problem, so the guest may need its replica soon. */
  readonly needs_replica: boolean;
  /** See `protection-switch.ts`. `ended`: protection is on again, but the engine may still avoid its last secondary. */
  readonly off?: 'now' | 'ended' | undefined;
}

/** Pure. */
export function decideAvoidance(evidence: AvoidanceEvidence): 'avoid' | 'accept' | undefined {
  const { max_delay_ms, delay, engine, needs_replica, off } = evidence;
  if (off === 'now') return engine.state === 'protected' ? 'avoid' : undefined;
  if (max_delay_ms === undefined) return undefined;
  if (max_delay_ms === 0 || needs_replica || off === 'ended')
    return engine.avoided_peers?.length ? 'accept' : undefined;
  return engine.state === 'protected' && delay && delay.delay_ms > max_delay_ms ? 'avoid' : undefined;
}

export class PeerAvoider {
  readonly #parts: SupervisorParts;
  readonly #state: ResourceState;
  #isBusy = false;
  #wasOff = false;
  /** An attempt that finds no proof suspends the output for nothing, so it is not repeated soon. */
  #attempt: { readonly generation: number; readonly at: number } | undefined;

  constructor(parts: SupervisorParts, state: ResourceState) {
    this.#parts = parts;
    this.#state = state;
  }

  /** Runs about once a second. Never throws. */
  async tick(delay: Delay | undefined): Promise<void> {
    const [{ store, paths, log }, { local, earlyResume, needsReplica, isProtectionOff }] = [
      this.#parts,
      this.#state,
    ];
    const [{ max_delay_ms, operations }, engine] = [store.model, local.seen];
    // Until the promote, Pacemaker may still return the guest to the node that has the replica.
    if (!engine || this.#isBusy || operations.length > 0 || (isProtectionOff && earlyResume.isPending))
      return;
    const off = isProtectionOff ? 'now' : this.#wasOff ? 'ended' : undefined;
    if (isProtectionOff !== this.#wasOff) this.#attempt = undefined;
    const step = decideAvoidance({ max_delay_ms, delay, engine, needs_replica: needsReplica, off });
    this.#isBusy = true;
    try {
      if (step === 'accept') await withEngine(paths.engine_socket, (client) => client.acceptPeers());
      this.#wasOff = isProtectionOff;
      if (step === 'avoid') await this.#avoid(engine, isProtectionOff ? undefined : delay);
    } catch (error) {
      log.warn(`failed to apply ${off ? 'protect' : 'max_delay'}: ${messageOf(error)}`);
    } finally {
      this.#isBusy = false;
    }
  }

  /** @param delay undefined for protect=false */
  async #avoid({ generation, peer }: EngineStatus, delay: Delay | undefined): Promise<void> {
    const { paths, store, log } = this.#parts;
    const last = this.#attempt;
    if (last?.generation === generation && monotonic() - last.at < limits.avoid_retry_ms) return;
    if (delay) {
      // A demote that has begun during the query counts on the replica.
      if (!(await hasQuorum()) || store.model.operations.length > 0) return;
      await withEngine(paths.engine_socket, (client) => client.avoidPeer());
    } else {
      store.update({ unwanted_replica: generation });
      store.watchFencing();
    }
    this.#attempt = { generation, at: monotonic() };
    const trouble = delay && describeDelay(delay, peer.node ?? 'the secondary').reason;
    log.warn({ trouble }, `giving up the replica because of ${delay ? 'max_delay' : 'protect=false'}`);
  }
}
