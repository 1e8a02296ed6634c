// `max_delay`: gives up a secondary that delays the guest's replies. The engine only closes the link, so the guest continues
// with the same proof as after a link failure. The engine also decides when the node has recovered.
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
}

/** Pure. */
export function decideAvoidance(evidence: AvoidanceEvidence): 'avoid' | 'accept' | undefined {
  const { max_delay_ms, delay, engine, needs_replica } = evidence;
  if (max_delay_ms === undefined) return undefined;
  if (max_delay_ms === 0 || needs_replica) return engine.avoided_peers?.length ? 'accept' : undefined;
  return engine.state === 'protected' && delay && delay.delay_ms > max_delay_ms ? 'avoid' : undefined;
}

export class PeerAvoider {
  readonly #parts: SupervisorParts;
  readonly #state: ResourceState;
  #isBusy = false;
  /** An attempt that finds no proof suspends the output for nothing, so it is not repeated soon. */
  #attempt: { readonly generation: number; readonly at: number } | undefined;

  constructor(parts: SupervisorParts, state: ResourceState) {
    this.#parts = parts;
    this.#state = state;
  }

  /** Runs about once a second. Never throws. */
  async tick(delay: Delay | undefined): Promise<void> {
    const [{ store, stateStore, paths, log }, { local, replica, network }] = [this.#parts, this.#state];
    const [{ max_delay_ms, host_warning, operations }, engine] = [store.model, local.seen];
    if (!engine || this.#isBusy || operations.length > 0) return;
    const needs_replica =
      typeof host_warning === 'string' ||
      replica.problem !== undefined ||
      network.problem(engine) !== null ||
      !stateStore.writable;
    const step = decideAvoidance({ max_delay_ms, delay, engine, needs_replica });
    this.#isBusy = true;
    try {
      if (step === 'accept') await withEngine(paths.engine_socket, (client) => client.acceptPeers());
      if (step === 'avoid' && delay) await this.#avoid(engine, delay);
    } catch (error) {
      log.warn(`failed to apply max_delay: ${messageOf(error)}`);
    } finally {
      this.#isBusy = false;
    }
  }

  async #avoid({ generation, peer }: EngineStatus, delay: Delay): Promise<void> {
    const { paths, log } = this.#parts;
    const last = this.#attempt;
    if (last?.generation === generation && monotonic() - last.at < limits.avoid_retry_ms) return;
    if (!(await hasQuorum())) return;
    await withEngine(paths.engine_socket, (client) => client.avoidPeer());
    this.#attempt = { generation, at: monotonic() };
    const { reason } = describeDelay(delay, peer.node ?? 'the secondary');
    log.warn({ trouble: reason }, 'giving up the replica because of max_delay');
  }
}
