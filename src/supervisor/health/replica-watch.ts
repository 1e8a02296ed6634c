import { monotonic } from '../../common/clock.js';
import { limits } from '../../common/limits.js';
import { loginsOf } from '../../config/disk-location.js';
import { lostSecret } from '../../config/secrets.js';
import type { DiskStorage } from '../../domain/disk-source.js';
import type { EngineStatus } from '../../engine/messages.js';
import { isReachable } from '../../host/reachable.js';
import type { EngineSession } from '../process/engine-session.js';

/**
 * Periodically checks a secondary's QEMU, shared disks and secret files. All are idle, so a fault would otherwise go unnoticed
 * until the promotion.
 *
 * If QEMU is unresponsive, the engine exits and Pacemaker restarts it. An unreachable disk only lowers the score,
 * because it may recover and the replica is the only other copy.
 */
export class ReplicaWatch {
  readonly #disks: readonly string[];
  readonly #report: (trouble: string | null) => void;
  readonly #readStorage: () => Promise<readonly DiskStorage[]>;
  #checkedAt = monotonic();
  #isChecking = false;
  #networkProblem: string | undefined;

  /**
   * @param disks the names of the shared disks
   * @param report receives the disk error, or null if there is none
   * @param readStorage returns how to open each of the guest's disks
   */
  constructor(
    disks: readonly string[],
    report: (trouble: string | null) => void,
    readStorage: () => Promise<readonly DiskStorage[]> = () => Promise.resolve([]),
  ) {
    this.#readStorage = readStorage;
    this.#disks = disks;
    this.#report = report;
  }

  /** Why a guest would be unreachable after a failover to this node. */
  get networkProblem(): string | undefined {
    return this.#networkProblem;
  }

  /** Records a fault of the guest's network on this node. Null clears it. It does not prevent a failover. */
  noteNetwork(problem: string | null): void {
    this.#networkProblem = problem ?? undefined;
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
      const storage = await this.#readStorage().catch(() => []);
      const secret = await lostSecret(storage);
      if (secret !== undefined) {
        this.#report(`the secret ${secret} cannot be read on this host`);
        return;
      }
      const logins = new Map(loginsOf(storage).map((one) => [one.name, one]));
      const names = [...new Set([...this.#disks, ...logins.keys()])];
      const found = await Promise.all(names.map((name) => isReachable(name, logins.get(name))));
      const lost = names.find((_, at) => found[at] === false);
      this.#report(lost === undefined ? null : `guest disk ${lost} cannot be reached on this host`);
    } finally {
      this.#isChecking = false;
    }
  }
}
