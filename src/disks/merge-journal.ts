// Merges the failover journal of a stopped resource, without booting its guest.
import { setTimeout as sleep } from 'node:timers/promises';
import { logWarning } from '../actions/action-log.js';
import { contextOf, wasStarted } from '../actions/context.js';
import { nodeOf } from '../actions/node.js';
import { publishStoppedState } from '../actions/offline/publish-state.js';
import { monotonic } from '../common/clock.js';
import { AgentError, messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { Environment, ResourcePaths } from '../common/paths.js';
import { nodesOf } from '../config/sync-addresses.js';
import { decideRecovery } from '../fencing/decide-recovery.js';
import { readParameters } from '../pacemaker/parameters.js';
import { DurableStore, type DurableState } from '../state/durable-state.js';
import { failureReport, mergeReport, type JournalReport } from '../state/journal-attributes.js';
import { journalAttribute } from '../supervisor/journal/attributes.js';
import { queryRecovery } from '../supervisor/journal/query-recovery.js';
import { readConfiguredVm } from './configured-vm.js';
import { startMerge, type MergeProcess } from './merge-process.js';

/** `kemari merge-journal`: the background process. It ends with the journal, the resource or the cluster services, and at a start. */
export async function mergeJournalCommand(env: Environment): Promise<number> {
  await new StoppedJournal(contextOf(env).paths, env, await nodeOf(env)).run();
  return 0;
}

class StoppedJournal {
  readonly #paths: ResourcePaths;
  readonly #env: Environment;
  readonly #node: string;
  #merge: MergeProcess | undefined;
  #published: JournalReport | undefined;
  /** When the cluster last had this resource. */
  #seenAt = monotonic();

  constructor(paths: ResourcePaths, env: Environment, node: string) {
    [this.#paths, this.#env, this.#node] = [paths, env, node];
  }

  async run(): Promise<void> {
    const paths = this.#paths;
    while (!wasStarted(paths) && monotonic() - this.#seenAt < limits.journal_forget_ms) {
      try {
        const durable = await new DurableStore(paths).load();
        if (durable?.journal === undefined) {
          await this.#finish();
          return;
        }
        await this.#step(durable, durable.journal);
        await sleep(limits.journal_recovery_poll_ms);
      } catch (error) {
        await this.#endMerge();
        await this.#publish(failureReport(this.#node, messageOf(error))).catch(() => undefined);
        await sleep(limits.journal_retry_ms);
      }
    }
    await this.#endMerge();
  }

  /** The operator can restore or force-boot a stopped VM at any time, so each step checks that the merge is still safe. */
  async #step(durable: DurableState, replaced: number): Promise<void> {
    const [paths, node, values] = [this.#paths, this.#node, readParameters(this.#env)];
    const peers = (await nodesOf(values)).filter((name) => name !== node);
    const evidence = await queryRecovery(paths, { ...values, node, peers }, durable, replaced);
    const isDeleted = evidence.cluster !== undefined && evidence.cluster.target === undefined;
    // The disks of a deleted resource may have a new user. Only a running merge still holds them.
    if (isDeleted && !this.#merge) return;
    if (evidence.cluster) this.#seenAt = monotonic();
    const decision = isDeleted ? ({ kind: 'merge' } as const) : decideRecovery(evidence);
    if (decision.kind === 'merge') return this.#advanceMerge();
    await this.#endMerge();
    if (decision.kind === 'wait')
      return this.#publish({ is_merging: false, reason: decision.reason, next_step: decision.next_step });
    await new DurableStore(paths).removeJournal();
    logWarning(paths, 'discarded the failover journal, because another node has run the guest since');
  }

  async #advanceMerge(): Promise<void> {
    // The report precedes the decision that starts the merge. A restore thus either sees the report, or is seen.
    if (this.#published?.is_merging)
      this.#merge ??= await startMerge(await readConfiguredVm(this.#paths.resource, this.#env));
    const report = this.#merge?.report() ?? mergeReport(this.#node);
    if (!report.is_merging) throw new AgentError('engine-failed', report.reason);
    await this.#publish(report);
  }

  async #endMerge(): Promise<void> {
    await this.#merge?.end();
    this.#merge = undefined;
  }

  async #publish(report: JournalReport): Promise<void> {
    this.#published = undefined;
    await journalAttribute.publish(this.#paths.resource, this.#node, report);
    this.#published = report;
  }

  async #finish(): Promise<void> {
    await this.#endMerge();
    // The node may now ask for an instance, to boot the guest.
    await publishStoppedState(this.#paths, this.#env, 'probe', monotonic() + limits.action_ms);
    await journalAttribute.publish(this.#paths.resource, this.#node, undefined);
  }
}

/**
 * Waits until no node writes its journal to the shared disks. The caller has published a generation that supersedes all journals.
 * @throws AgentError timeout
 */
export async function awaitMergesEnded(resource: string): Promise<void> {
  const deadline = monotonic() + limits.journal_forget_ms;
  for (;;) {
    const [node] = [...(await journalAttribute.query(resource))].find(([, one]) => one.is_merging) ?? [];
    if (node === undefined) return;
    if (monotonic() >= deadline)
      throw new AgentError(
        'timeout',
        `${node} is still merging its failover journal: check its storage, and run: pcs resource refresh ${resource}`,
      );
    await sleep(limits.tick_ms);
  }
}
