import { limits } from '../../common/limits.js';
import type { PortStatus } from '../../engine/messages.js';
import type { Link } from './decide-network.js';

/**
 * Damps a link that flaps. After a fault that could have moved the guest, the port is `recovering` until it has stayed up
 * for a hold time. Each further fault doubles that time.
 */
export class LinkHistory {
  #faults = 0;
  #isFaulty = false;
  #isHeld = false;

  see({ device, state, reason, unchanged_ms }: PortStatus): Link {
    const isFaulty = state !== 'up' && unchanged_ms >= limits.network_grace_ms;
    if (isFaulty && !this.#isFaulty) this.#faults += 1;
    this.#isFaulty = isFaulty;
    const hold_ms = Math.min(limits.network_hold_ms * 2 ** (this.#faults - 1), limits.network_hold_max_ms);
    if (isFaulty) this.#isHeld = true;
    else if (state === 'up' && unchanged_ms >= hold_ms) this.#isHeld = false;
    if (state === 'up' && unchanged_ms >= limits.network_forget_ms) this.#faults = 0;
    return { device, reason, unchanged_ms, state: state === 'up' && this.#isHeld ? 'recovering' : state };
  }
}
