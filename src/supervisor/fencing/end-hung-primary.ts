// Only a demote would end a hung primary, and a busy Pacemaker sends none. The supervisor kills the engine and QEMU instead, once the
// secondary has offered to take over. The failover then follows as after a crash. See `fencing/hung-primary.ts`.
import { randomUUID } from 'node:crypto';
import { monotonic } from '../../common/clock.js';
import { limits } from '../../common/limits.js';
import type { EngineStatus } from '../../engine/messages.js';
import { formatHangReport, reliesOnReplica } from '../../fencing/hung-primary.js';
import { readHangThreshold } from '../../pacemaker/hang-threshold.js';
import type { Stall } from '../health/decide-stall.js';
import { StallWatch } from '../health/stall-watch.js';
import type { InstanceParts } from './instance-parts.js';

const SYMPTOMS: Readonly<Record<Stall, string>> = {
  engine: 'the engine hangs',
  'data-thread': "QEMU or the engine's data thread hangs",
};

export class HungPrimary {
  readonly #parts: InstanceParts;
  readonly #watch = new StallWatch();
  /** The reports of the current hang, with the monotonic time of each. The newest is last. */
  #reports: readonly { readonly value: string; readonly at: number }[] = [];

  constructor(parts: InstanceParts) {
    this.#parts = parts;
  }

  /** Runs while the guest is protected. */
  async step(): Promise<void> {
    const { store, state, cluster } = this.#parts;
    // The engine may recover while the query runs, so the query comes first.
    const offers = this.#reports.length > 0 ? await cluster.attribute('takeover_offer') : undefined;
    const { session } = state.local;
    const finding = session && store.isActive ? await this.#watch.check(session) : undefined;
    const { engine, hang, is_suspect = false } = finding ?? {};
    const secondary = engine?.peer.node ?? undefined;
    if (!is_suspect || !engine || secondary === undefined || !this.#mayEnd(engine)) {
      this.#reports = [];
      store.update({ is_stall_suspected: false, ...(store.model.hang_report && { hang_report: null }) });
      return;
    }
    store.update({ is_stall_suspected: true });
    if (hang === undefined) return;
    const now = monotonic();
    const valid = this.#reports.filter(({ at }) => now - at < limits.hang_report_ms);
    if (valid.some(({ value }) => value === offers?.get(secondary))) {
      this.#reports = [];
      await state.killHung(SYMPTOMS[hang], `${secondary} can take over`);
    } else if (valid.every(({ at }) => now - at >= limits.hang_renewal_ms)) {
      const threshold_ms = await readHangThreshold();
      if (this.#reports.length === 0)
        this.#parts.log.warn(
          { threshold_ms },
          `${SYMPTOMS[hang]}: asking whether ${secondary} can take over`,
        );
      const value = formatHangReport({ generation: engine.generation, threshold_ms, nonce: randomUUID() });
      this.#reports = [...valid, { value, at: monotonic() }];
      store.update({ hang_report: value });
    }
  }

  /** A switchover has its own checks. The demote after a failed monitor would only repeat the unanswered request. */
  #mayEnd(engine: EngineStatus): boolean {
    const { store, state, stateStore } = this.#parts;
    const isRecovery = store.isIn('demote') && store.model.is_engine_hung === true;
    if (!store.isActive || (store.model.operations.length > 0 && !isRecovery)) return false;
    return reliesOnReplica({
      engine,
      durable_generation: stateStore.known().generation,
      is_promoted: state.local.wasPromoted,
      may_outdate: store.model.link_down_at !== undefined || state.isProtectionOff,
    });
  }
}
