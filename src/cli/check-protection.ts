// `kemari status --check` and `--wait`.
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic, wallClock } from '../common/clock.js';
import { limits } from '../common/limits.js';
import type { Environment } from '../common/paths.js';
import { printable } from '../common/printable.js';
import { writeAll } from '../common/write-all.js';
import { readOverview, type Overview, type VmOverview } from '../monitoring/overview.js';

/** Lists what keeps the check from passing. A disabled VM counts only if the operator has named it, or if its disks are incomplete. Pure. */
export function obstacles({ cluster, vms }: Overview, isNamed: boolean): string[] {
  if (typeof cluster === 'string' && vms.length === 0) return [`failed to query Pacemaker: ${cluster}`];
  return vms
    .filter(
      ({ protection: { state, incomplete_disks = false } }) =>
        state !== 'protected' && (isNamed || incomplete_disks || state !== 'stopped'),
    )
    .map(({ resource, protection: { state, reason } }) => `${resource}: ${state}: ${reason ?? ''}`);
}

/**
 * Waits until nothing keeps the check from passing, and reports each change on stderr. Also returns at the timeout,
 * and if the named resource does not exist.
 */
export async function awaitProtection(
  env: Environment,
  resource: string | undefined,
  timeout_ms: number,
): Promise<Overview> {
  const began = monotonic();
  let shown: readonly string[] = [];
  for (;;) {
    const overview = await readOverview(env, resource);
    const { cluster } = overview;
    const pending = obstacles(overview, resource !== undefined);
    const exists =
      resource === undefined || typeof cluster === 'string' || cluster.vms.some(({ id }) => id === resource);
    if (pending.length === 0 || !exists || overview.is_denied) return overview;
    const waited_ms = monotonic() - began;
    for (const line of pending.filter((one) => !shown.includes(one)))
      writeAll(2, `[${Math.floor(waited_ms / 1000)} s] ${printable(line)}\n`);
    shown = pending;
    if (waited_ms >= timeout_ms) {
      writeAll(2, `timed out after ${timeout_ms / 1000} s waiting for protection\n`);
      return overview;
    }
    await sleep(Math.min(limits.tick_ms, timeout_ms - waited_ms));
  }
}

/** The protected VMs that have a witness but cannot use it. Pure. */
export function unarmed({ vms }: Overview): VmOverview[] {
  return vms.filter(({ protection }) => protection.protected && protection.witness?.armed === false);
}

/** Reads the overview again while an unarmed pair has been protected for less time than arming may take. */
export async function awaitArming(first: Overview, read: () => Promise<Overview>): Promise<Overview> {
  const began = monotonic();
  const isRecent = ({ protection: { since_ms } }: VmOverview) =>
    since_ms === null || wallClock() - since_ms < limits.arming_ms;
  let overview = first;
  while (unarmed(overview).some(isRecent) && monotonic() - began < limits.arming_ms) {
    await sleep(limits.tick_ms);
    overview = await read();
  }
  return overview;
}
