// Decides when a VM's backups start a new chain, and which chains have expired. Pure.
//
// The wall clock may step by years, so it orders no backups that have a sequence number, and it cannot expire a chain by
// itself. A chain expires only when later restorable backups also cover the retention period.

export const DAY_MS = 86_400_000;
const CHAIN_DAYS_MAX = 7;
/** A backup has the time of its end. Without this margin, the job of a week later would still find its chain too young. */
const CHAIN_MARGIN_MS = DAY_MS / 2;

export interface ListedBackup {
  /** The path without symbolic links. */
  readonly directory: string;
  /** The same for the backup that this one builds on. */
  readonly base: string | undefined;
  readonly time_ms: number;
  readonly sequence: number | undefined;
  /** It belongs to the VM, and lies in the VM's directory. */
  readonly is_own: boolean;
  /** It has all the images that it needs, and none of them has failed a check. */
  readonly is_restorable: boolean;
}

export interface NextBackup {
  readonly sequence: number;
  /** Undefined for a full backup. */
  readonly base: string | undefined;
}

/** @param keep_days is Infinity if no backup expires */
export function planNextBackup(
  backups: readonly ListedBackup[],
  now_ms: number,
  keep_days: number,
): NextBackup {
  const own = ownInOrder(backups);
  const newest = own.at(-1);
  const sequence = (newest?.sequence ?? 0) + 1;
  if (!newest?.is_restorable) return { sequence, base: undefined };
  const age_ms = now_ms - (ancestryOf(newest, own).at(-1) ?? newest).time_ms;
  const period_ms = Math.min(keep_days, CHAIN_DAYS_MAX) * DAY_MS;
  const continues = age_ms > -CHAIN_MARGIN_MS && age_ms < period_ms - CHAIN_MARGIN_MS;
  return { sequence, base: continues ? newest.directory : undefined };
}

/** The directories of each expired chain, oldest chain first. Within a chain, each backup precedes its base. */
export function expiredChains(
  backups: readonly ListedBackup[],
  now_ms: number,
  keep_days: number,
): string[][] {
  const keep_ms = keep_days * DAY_MS;
  const own = ownInOrder(backups);
  const covered = coveredSince(own, keep_ms);
  const neededByOthers = new Set(backups.filter(({ is_own }) => !is_own).map(({ base }) => base));
  const hasExpired = (backup: ListedBackup): boolean =>
    (covered.get(backup) ?? 0) > keep_ms &&
    Math.abs(now_ms - backup.time_ms) > keep_ms &&
    !neededByOthers.has(backup.directory);
  return chainsOf(own)
    .filter((chain) => chain.every(hasExpired))
    .map((chain) => chain.map(({ directory }) => directory));
}

/** Oldest first. A backup without a sequence number counts as older than all that have one. */
function ownInOrder(backups: readonly ListedBackup[]): ListedBackup[] {
  return backups
    .filter(({ is_own }) => is_own)
    .sort((one, other) => (one.sequence ?? 0) - (other.sequence ?? 0) || one.time_ms - other.time_ms);
}

/** The backup, its base, and so on. Edited manifests can form a cycle. */
function ancestryOf(backup: ListedBackup, own: readonly ListedBackup[]): ListedBackup[] {
  const ancestry: ListedBackup[] = [];
  for (let next: ListedBackup | undefined = backup; next && !ancestry.includes(next);) {
    const base: string | undefined = next.base;
    ancestry.push(next);
    next = own.find(({ directory }) => directory === base);
  }
  return ancestry;
}

function chainsOf(own: readonly ListedBackup[]): ListedBackup[][] {
  const chains = new Map<ListedBackup | undefined, ListedBackup[][]>();
  for (const backup of own) {
    const ancestry = ancestryOf(backup, own);
    const first = ancestry.at(-1);
    chains.set(first, [ancestry, ...(chains.get(first) ?? [])]);
  }
  return [...chains.values()].map((ancestries) =>
    ancestries.sort((one, other) => other.length - one.length).flatMap((ancestry) => ancestry.slice(0, 1)),
  );
}

/**
 * For each backup, the time that the later restorable backups cover. Each covers the interval since its predecessor, but
 * no more than the usual interval. A step of the clock or an outage therefore counts as one run of the job.
 */
function coveredSince(own: readonly ListedBackup[], keep_ms: number): Map<ListedBackup, number> {
  const intervals = own.map(({ time_ms }, at) => Math.max(time_ms - (own[at - 1]?.time_ms ?? time_ms), 0));
  const median_ms = intervals.toSorted((one, other) => one - other)[Math.floor(own.length / 2)] ?? 0;
  const usual_ms = Math.max(Math.min(median_ms, keep_ms / 2), DAY_MS);
  const covered = new Map<ListedBackup, number>();
  let sum_ms = 0;
  for (const [at, backup] of [...own.entries()].reverse()) {
    covered.set(backup, sum_ms);
    if (backup.is_restorable) sum_ms += Math.min(intervals[at] ?? 0, usual_ms);
  }
  return covered;
}
