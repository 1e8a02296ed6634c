// Withholds the promotion score of an empty instance while a cold boot would fail. Pacemaker repeats a failed promote
// at once, so the node must wait for the obstacle outside Pacemaker's transitions.
//
// The checks take no lock and open no disk for writing, because another node may be booting the guest at that moment.
import { bounded } from '../../common/bounded.js';
import { monotonic } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { describeDenial, mayBreakLock } from '../../config/ceph-capability.js';
import { NeedChecker } from '../../config/check-need.js';
import { repairCommand } from '../../config/disk-location.js';
import { promotionNeeds } from '../../config/promotion-needs.js';
import type { DiskStorage } from '../../domain/disk-source.js';
import { withEngine } from '../../engine/client.js';
import type { EngineStatus } from '../../engine/messages.js';
import { mountContaining } from '../../host/mounts.js';
import { describeConflict } from '../../ownership/find-owner.js';
import type { NodeStates } from '../../state/attribute.js';
import { readSpec } from '../../state/launch.js';
import type { SupervisorParts } from '../cluster/parts.js';
import type { Advice } from './attributes.js';
import { DiskClaimant } from './disk-claimant.js';
import { leaveFailure, nextFailure, takeFailure, type FailedBoot } from './failed-boot.js';
import { hasForeignReplica } from './foreign-replica.js';

const STALE_LOCK_REMEDY =
  'if the lock belongs to a failed host, start that host, or restart the NFS server (systemctl restart nfs-server), which drops all locks; otherwise stop the program that has it';

/** Returns why the cluster state forbids a cold boot on this node. */
type ClusterCheck = () => Promise<string | undefined>;

/** `boot`: no node has the guest. `first-sync`: another node has it, and this one never had. */
type Purpose = 'boot' | 'first-sync' | 'none';

export class BootGate {
  readonly claimant: DiskClaimant;
  readonly #parts: SupervisorParts;
  #purpose: Purpose | undefined;
  /** Invalidates the result of a check that is in progress. */
  #round = 0;
  #failure: FailedBoot | undefined;
  #needs = new NeedChecker();
  #ownsDisks = false;
  #ownsReplicas: boolean | undefined;

  constructor(parts: SupervisorParts) {
    this.#parts = parts;
    this.claimant = new DiskClaimant(parts);
  }

  /** Whether the last check has found no disk that belongs to another VM. */
  get ownsDisks(): boolean {
    return this.#ownsDisks;
  }

  /** As {@link ownsDisks}, but only for the disks that a resync writes. Undefined before the first check. */
  get ownsReplicas(): boolean | undefined {
    return this.#ownsReplicas;
  }

  /** The obstacle may be in the settings with which this instance has started, and no promote will replace them. */
  get isRestartDue(): boolean {
    const { boot_wait, has_pending_settings = false } = this.#parts.store.model;
    return this.#purpose === 'boot' && boot_wait?.advice !== undefined && has_pending_settings;
  }

  /** Waits briefly for the first check, because Pacemaker selects the primary right after the starts. Never throws. */
  async see(engine: EngineStatus, peers: NodeStates): Promise<void> {
    this.claimant.see(engine);
    const purpose = this.#purposeOf(engine, peers);
    if (purpose === this.#purpose) return;
    if (this.#purpose === undefined) this.#failure = await takeFailure(this.#parts.paths);
    if (purpose !== 'boot') this.#failure = undefined;
    this.#purpose = purpose;
    this.#round += 1;
    const isChecked = purpose === 'none' || (purpose === 'first-sync' && this.#ownsDisks);
    this.#parts.store.update({ boot_wait: isChecked ? undefined : { at: monotonic() } });
    if (isChecked) return;
    const checked = this.check();
    if (purpose === 'boot')
      await bounded('the boot check', checked, limits.boot_check_ms).catch(() => undefined);
  }

  #purposeOf({ state }: EngineStatus, peers: NodeStates): Purpose {
    const isHeld = [...peers.values()].some((one) => one?.role === 'primary' || one?.role === 'replica');
    if (state === 'empty' && !isHeld) return 'boot';
    const isNew = this.#parts.stateStore.known().generation === 0;
    return isNew && (state === 'empty' || state === 'receiving') ? 'first-sync' : 'none';
  }

  /** Withholds the score after a failed cold boot. */
  noteFailure(reason: string): void {
    this.#failure = nextFailure(this.#failure, reason, monotonic());
    this.#needs = new NeedChecker();
    this.#round += 1;
    this.#parts.store.update({ boot_wait: { at: -Infinity, advice: this.#adviseRetry(reason) } });
  }

  /** Ends the delay after a failed boot. */
  retrySoon(): void {
    if (this.#failure) this.#failure.retry_at = 0;
  }

  /** Looks for an obstacle, and offers the score if there is none. Never throws. */
  async check(whyForbidden?: ClusterCheck): Promise<void> {
    const [{ store }, round] = [this.#parts, this.#round];
    const advice = await this.#findObstacle(whyForbidden).catch((error: unknown) =>
      this.#adviseWait(messageOf(error)),
    );
    if (round === this.#round) store.update({ boot_wait: advice && { at: monotonic(), advice } });
  }

  async #findObstacle(whyForbidden: ClusterCheck | undefined): Promise<Advice | undefined> {
    const [{ launch }, failure] = [this.#parts, this.#failure];
    const conflict = await this.claimant.findConflict();
    this.#ownsDisks = !conflict;
    this.#ownsReplicas = !conflict || !(await hasForeignReplica(this.#parts));
    if (conflict) {
      this.retrySoon();
      return describeConflict(conflict, launch.resource);
    }
    if (this.#purpose !== 'boot') return undefined;
    // The start has just checked the needs, and the promote checks the cluster.
    const obstacle =
      (failure && (await this.#causeOfFailure(whyForbidden))) ??
      (await this.#unbreakableLock()) ??
      (await this.#lockedDisk());
    if (obstacle) {
      this.retrySoon();
      return obstacle;
    }
    if (!failure) return undefined;
    return monotonic() >= failure.retry_at ? undefined : this.#adviseRetry(failure.reason);
  }

  /** The guest would boot despite the lock of a failed node, but its writes would fail. */
  async #unbreakableLock(): Promise<Advice | undefined> {
    for (const need of promotionNeeds((await readSpec(this.#parts.paths)).machine))
      if (need.kind === 'lock-break' && !(await mayBreakLock(need.source, 'current').catch(() => true)))
        return this.#adviseWait(describeDenial(need.name, need.source));
    return undefined;
  }

  async #lockedDisk(): Promise<Advice | undefined> {
    const { paths } = this.#parts;
    const { disks } = (await readSpec(paths)).machine;
    const files = disks.flatMap(({ source }) => (source.kind === 'local' ? source.path : []));
    if (files.length === 0) return undefined;
    const reason = await withEngine(paths.engine_socket, (engine) => engine.findLockedDisk());
    if (reason === undefined) return undefined;
    const mounts = await Promise.all(files.map((file) => mountContaining(file).catch(() => undefined)));
    // Version 4 has the type nfs4. Version 3 has no leases, so a lock outlasts its dead holder.
    return this.#adviseWait(
      reason,
      mounts.some((mount) => mount?.fstype === 'nfs') ? STALE_LOCK_REMEDY : undefined,
    );
  }

  async #causeOfFailure(whyForbidden: ClusterCheck | undefined): Promise<Advice | undefined> {
    const forbidden = await whyForbidden?.();
    if (forbidden !== undefined) return this.#adviseWait(forbidden);
    for (const need of promotionNeeds((await readSpec(this.#parts.paths)).machine)) {
      if (need.kind === 'lock-break') continue;
      // `kemari media` may have replaced the medium in engine.json.
      const unmet = need.kind === 'medium' ? undefined : await this.#needs.check(need);
      if (unmet?.is_corrupt && need.kind === 'disk') return this.#adviseRepair(unmet.reason, need.disk);
      if (unmet?.is_fatal) return this.#adviseWait(unmet.reason);
    }
    return undefined;
  }

  /** Only the boot gate names the command, because it would damage the image of a running guest. */
  #adviseRepair(reason: string, disk: DiskStorage): Advice {
    const repair = `run on ${this.#parts.launch.node}: ${repairCommand(disk)}`;
    const advice = this.#adviseWait(reason, `save a copy of the image, and ${repair}`);
    const restore = 'if the repair fails, rename the image and restore a backup';
    return { ...advice, next_step: `${advice.next_step}; ${restore}` };
  }

  #adviseWait(reason: string, remedy = 'fix the cause'): Advice {
    const { node } = this.#parts.launch;
    return {
      reason: `${node} cannot boot the guest: ${reason}`,
      next_step: `${remedy}; the guest then boots automatically`,
    };
  }

  #adviseRetry(reason: string): Advice {
    const { node, resource } = this.#parts.launch;
    return {
      reason: `the last boot on ${node} failed: ${reason}`,
      next_step: `fix the cause; ${node} retries within ${limits.boot_retry_max_ms / 60_000} min, or at once after: pcs resource refresh ${resource}`,
    };
  }

  /** Never throws. */
  async stop(): Promise<void> {
    const { paths, store } = this.#parts;
    if (this.#failure && store.model.failure) await leaveFailure(paths, this.#failure);
  }
}
