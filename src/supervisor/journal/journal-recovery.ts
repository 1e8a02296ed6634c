import { monotonic, wallClock } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { EngineRefusal } from '../../engine/client.js';
import type { EngineStatus } from '../../engine/messages.js';
import { decideRecovery } from '../../fencing/decide-recovery.js';
import { conflictError } from '../../ownership/find-owner.js';
import { failureReport, mergeReport, type JournalReport } from '../../state/journal-attributes.js';
import type { DiskClaimant } from '../boot/disk-claimant.js';
import type { SupervisorParts } from '../cluster/parts.js';
import type { EngineSession } from '../process/engine-session.js';
import { queryRecovery } from './query-recovery.js';

/**
 * Reports the journal of a running instance, and merges one that has outlived its guest. The node offers no boot meanwhile,
 * so no action's timeout limits the merge.
 */
export class JournalRecovery {
  readonly #parts: SupervisorParts;
  readonly #claimant: DiskClaimant;
  #failedAt = -Infinity;

  constructor(parts: SupervisorParts, claimant: DiskClaimant) {
    this.#parts = parts;
    this.#claimant = claimant;
  }

  async step(session: EngineSession | undefined): Promise<void> {
    const { launch, store, stateStore } = this.#parts;
    if (!session) return;
    const engine = await session.status();
    const { journal: replaced } = stateStore.known();
    if (replaced === undefined) return;
    if (engine.role === 'primary' && engine.journal) this.#publishOldPrimary(engine, replaced);
    if (engine.journal?.state === 'merging') this.#report(mergeReport(launch.node, engine.journal));
    else if (engine.journal)
      this.#report({
        is_merging: false,
        reason: 'the merge waits for the fencing of the old primary',
        next_step: `keep ${launch.node} running; if the fencing has failed, repair it`,
      });
    else if (engine.state === 'empty' && store.isActive) await this.#recover(session, replaced);
  }

  #publishOldPrimary({ peer: { node, silence_ms } }: EngineStatus, generation: number): void {
    const { store } = this.#parts;
    if (node !== null && store.model.old_primary?.generation !== generation)
      store.update({ old_primary: { node, generation, heard_ms: wallClock() - silence_ms } });
  }

  async #recover(session: EngineSession, replaced: number): Promise<void> {
    const { launch, paths, store, stateStore } = this.#parts;
    if (monotonic() - this.#failedAt < limits.journal_retry_ms) return;
    const decision = decideRecovery(await queryRecovery(paths, launch, stateStore.known(), replaced));
    if (!store.isActive || stateStore.known().journal !== replaced) return;
    if (decision.kind === 'wait')
      this.#report({ is_merging: false, reason: decision.reason, next_step: decision.next_step });
    else if (decision.kind === 'discard') await stateStore.discardJournal();
    else
      await this.#merge(session).catch((error: unknown) => {
        // The engine gives this answer while it merges.
        if (error instanceof EngineRefusal && error.code === 'unavailable') return;
        this.#failedAt = monotonic();
        this.#report(failureReport(launch.node, messageOf(error)));
      });
  }

  async #merge(session: EngineSession): Promise<void> {
    const { paths } = this.#parts;
    const conflict = await this.#claimant.findConflict();
    if (conflict) throw conflictError(conflict, paths.resource);
    await session.mergeJournal(paths.journal);
  }

  #report(journal: JournalReport): void {
    const { store, log } = this.#parts;
    if (!journal.is_merging && journal.reason !== store.model.journal?.reason)
      log.warn(`the failover journal is not merged: ${journal.reason}. Next step: ${journal.next_step}`);
    store.update({ journal });
  }
}
