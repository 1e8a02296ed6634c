import { monotonic } from '../../common/clock.js';
import { limits } from '../../common/limits.js';
import type { EngineStatus } from '../../engine/messages.js';
import { isReachable } from '../../host/reachable.js';
import type { EngineSession } from '../process/engine-session.js';

/**
 * Periodically checks a secondary's QEMU and shared disks. Both are idle, so a fault would otherwise go unnoticed
 * until the promotion.
 *
 * If QEMU is unresponsive, the engine exits and Pacemaker restarts it. An unreachable disk only lowers the score,
 * because it may recover and the replica is the only other copy.
 */
export class ReplicaWatch {
  readonly #disks: readonly string[];
  readonly #report: (trouble: string | null) => void;
  #checkedAt = monotonic();
  #isChecking = false;

  /** @param report receives the disk error, or null if there is none */
  constructor(disks: readonly string[], report: (trouble: string | null) => void) {
    this.#disks = disks;
    this.#report = report;
  }

  /** Called about once a second. */
  check(session: Pick<EngineSession, 'checkGuest'>, { state }: Pick<EngineStatus, 'state'>): void {
    if (state !== 'in-sync') {
      this.#report(null);
      return;
    }
    if (monotonic() - this.#checkedAt < limits.replica_check_ms) return;
    this.#checkedAt = monotonic();
    // The engine reports a failed check by exiting.
    void session.checkGuest(limits.engine_command_ms).catch(() => undefined);
    // Do not start another disk check while one is hung.
    if (this.#isChecking) this.#report('the disks of the guest do not answer on this host');
    else void this.#checkDisks();
  }

  async #checkDisks(): Promise<void> {
    this.#isChecking = true;
    try {
      const found = await Promise.all(this.#disks.map(isReachable));
      const lost = this.#disks.find((_, at) => found[at] === false);
      this.#report(lost === undefined ? null : `guest disk ${lost} cannot be reached on this host`);
    } finally {
      this.#isChecking = false;
    }
  }
}
