// Polls what a promotion will need.
//
// The secondary's QEMU and disks are idle until a promotion. Without these polls, a fault would appear only during a failover.
// An engine whose QEMU does not answer exits.
import type { Logger } from 'pino';
import { monotonic } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { Cause } from '../../common/reason-code.js';
import { isEssential, NeedChecker, type UnmetNeed } from '../../config/check-need.js';
import type { MachineSpec } from '../../config/machine-spec.js';
import { promotionNeeds, type Need } from '../../config/promotion-needs.js';
import { runsGuest, type EngineStatus } from '../../engine/messages.js';
import type { EngineSession } from '../process/engine-session.js';
import type { Readiness } from '../model/status-attribute.js';

export interface ReplicaWatchParts {
  readonly readMachine: () => Promise<MachineSpec>;
  /** Called when the readiness or the problem has changed. */
  readonly onChange: () => void;
  readonly log: Pick<Logger, 'info' | 'warn' | 'error'>;
  readonly checker?: Pick<NeedChecker, 'check' | 'forgetFiles'>;
}

type Observed = Pick<EngineStatus, 'state' | 'drives'>;

/** The checks of one replica, or of the running guest. */
interface Survey {
  readonly runs_guest: boolean;
  /** Undefined until the machine has been read. */
  needs: readonly Need[] | undefined;
  /** By the name of the need. A need without an entry has not been checked. */
  readonly results: Map<string, UnmetNeed | undefined>;
  error: string | undefined;
  due: number;
  has_begun: boolean;
}

/**
 * Checks on a secondary what its promotion will use (`config/promotion-needs.ts`). The checks begin with the initial sync.
 * A primary checks the same list, because its next start needs it.
 *
 * An unmet need never restarts the instance or prevents a promotion. It may be repaired in time, and the replica is the
 * guest's only other copy. The engine watches its own processes, and exits if one of them takes the replica with it.
 */
export class ReplicaWatch {
  readonly #parts: ReplicaWatchParts;
  readonly #checker: NonNullable<ReplicaWatchParts['checker']>;
  /** The names of the needs whose check has not returned. A hung check is not started again. */
  readonly #running = new Set<string>();
  #survey: Survey | undefined;
  #announced: readonly [Readiness, string | undefined, string | undefined] = [
    'unchecked',
    undefined,
    undefined,
  ];

  constructor(parts: ReplicaWatchParts) {
    this.#parts = parts;
    this.#checker = parts.checker ?? new NeedChecker();
  }

  get readiness(): Readiness {
    if (this.problem !== undefined) return 'unready';
    const { needs, results } = this.#survey ?? {};
    return needs?.filter(isEssential).every(({ name }) => results?.has(name)) ? 'ready' : 'unchecked';
  }

  /** Why a promotion would fail, or why the running guest should move to its replica. */
  get problem(): string | undefined {
    if (!this.#survey?.runs_guest) return this.#survey?.error ?? this.#unmet(true)[0]?.reason;
    // The other node would open the same wrong file of a shared disk.
    const isReplicated = (need: Need) => need.kind === 'disk' && need.disk.marks !== null;
    return this.#unmet(true, isReplicated).find(({ is_lost }) => is_lost)?.reason;
  }

  /** The reason code of a secondary's problem. */
  get cause(): Cause | undefined {
    return this.#survey?.error === undefined ? this.#unmet(true)[0]?.cause : undefined;
  }

  /** What the guest would lack after a successful promotion. */
  get warning(): string | undefined {
    return this.#survey?.runs_guest ? undefined : this.#unmet(false)[0]?.reason;
  }

  /** What the running guest would lack at its next start on this host. It starts without a missing CD-ROM image. */
  get lack(): UnmetNeed | undefined {
    const unmet = this.#survey?.runs_guest ? this.#unmet(true, ({ kind }) => kind !== 'medium') : [];
    return unmet.find(({ is_lost }) => is_lost) ?? unmet[0];
  }

  /** Called about once a second, and at each change of the engine's state. */
  check(session: Pick<EngineSession, 'checkGuest'>, engine: Observed): void {
    const runs_guest = runsGuest(engine.state);
    const isWatched = runs_guest || engine.state === 'receiving' || engine.state === 'in-sync';
    if (this.#survey && (!isWatched || this.#survey.runs_guest !== runs_guest)) {
      // After a role reversal, the engine still has the same files open.
      if (engine.state !== 'in-sync') this.#checker.forgetFiles();
      this.#survey = undefined;
      this.#announced = ['unchecked', undefined, undefined];
    }
    if (!isWatched) return;
    const survey = (this.#survey ??= {
      ...{ runs_guest, needs: undefined, results: new Map(), error: undefined, has_begun: false },
      due: runs_guest ? monotonic() + limits.primary_check_first_ms : 0,
    });
    if (monotonic() < survey.due) return;
    const isFirst = !survey.has_begun;
    [survey.due, survey.has_begun] = [monotonic() + limits.replica_check_ms, true];
    // The engine exits if QEMU does not answer. A new replica's QEMU has just answered.
    if (!isFirst && engine.state === 'in-sync')
      void session.checkGuest(limits.engine_command_ms).catch(() => undefined);
    void this.#checkNeeds(survey, engine, isFirst);
  }

  async #checkNeeds(survey: Survey, { drives }: Observed, isFirst: boolean): Promise<void> {
    try {
      survey.needs = promotionNeeds(withMedia(await this.#parts.readMachine(), drives));
      survey.error = undefined;
    } catch (error) {
      survey.error = messageOf(error);
    }
    // After a role reversal, the former QEMU holds the display port a little longer.
    const checksAll = !isFirst && !survey.runs_guest;
    for (const need of survey.needs?.filter((one) => checksAll || isEssential(one)) ?? []) {
      const { name } = need;
      if (!this.#running.has(name)) void this.#checkNeed(need, survey.runs_guest);
      else if (!isFirst)
        survey.results.set(name, {
          is_fatal: isEssential(need),
          reason: `${name} does not answer on this host`,
        });
    }
    this.#announce();
  }

  async #checkNeed(need: Need, runs_guest: boolean): Promise<void> {
    const { name } = need;
    this.#running.add(name);
    const result = await this.#checker.check(need, runs_guest);
    this.#running.delete(name);
    // The check may have outlasted the replica for which it began.
    this.#survey?.results.set(name, result);
    this.#announce();
  }

  #unmet(isFatal: boolean, isWanted: (need: Need) => boolean = () => true): UnmetNeed[] {
    const { needs = [], results } = this.#survey ?? {};
    const unmet = needs.filter(isWanted).flatMap(({ name }) => results?.get(name) ?? []);
    return unmet.filter(({ is_fatal }) => is_fatal === isFatal);
  }

  #announce(): void {
    const { log, onChange } = this.#parts;
    const [before, problemBefore, warningBefore] = this.#announced;
    const { readiness, problem, warning } = this;
    this.#announced = [readiness, problem, warning];
    if (warning !== undefined && warning !== warningBefore)
      log.warn({ trouble: warning }, 'a failover to this node would be incomplete');
    if (readiness === before && problem === problemBefore) return;
    const consequence = this.#survey?.runs_guest
      ? 'the guest must leave this node'
      : 'a failover to this node would fail';
    if (problem !== undefined) log.error({ trouble: problem }, consequence);
    else if (before === 'unready') log.info('this node has everything for a failover again');
    onChange();
  }
}

/** Replaces the configured CD-ROM images with those of the running guest, if the engine reports them. */
function withMedia(machine: MachineSpec, drives: Observed['drives']): MachineSpec {
  const current = drives?.filter((drive) => drive.kind === 'cdrom') ?? [];
  if (current.length === 0) return machine;
  return { ...machine, cdroms: current.map(({ medium }) => ({ bus: 'ide', medium, properties: {} })) };
}
