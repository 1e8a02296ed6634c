import { limits } from '../../common/limits.js';
import type { PortStatus } from '../../engine/messages.js';
import { rankOf, type Link, type LinkState } from './decide-network.js';

/**
 * Damps a link that flaps. A fault counts after the grace time, and an improvement after a hold time. That time
 * outlasts STP on the switch, and grows with repeated faults.
 */
export class LinkHistory {
  #faults = 0;
  /** The last state that outlasted the grace time. */
  #lasting: LinkState = 'up';
  #settled: LinkState = 'up';

  see({ device, reason, unchanged_ms, ...port }: PortStatus): Link {
    const state: LinkState = port.state === 'partial' ? `partial:${port.missing_vlans}` : port.state;
    const rank = rankOf(state);
    if (unchanged_ms >= limits.network_grace_ms) {
      if (rank < rankOf(this.#lasting)) this.#faults += 1;
      this.#lasting = state;
      const hold_ms = Math.max(
        limits.network_forwarding_ms,
        limits.network_hold_ms * 2 ** (this.#faults - 1),
      );
      if (rank < rankOf(this.#settled) || unchanged_ms >= hold_ms) this.#settled = state;
      if (state !== 'down' && unchanged_ms >= hold_ms + limits.network_forget_ms) this.#faults = 0;
    }
    const settled = this.#settled;
    const isRecovering = state !== 'isolated' && rank > rankOf(settled);
    return { device, reason, unchanged_ms, settled, state: isRecovering ? 'recovering' : state };
  }
}
