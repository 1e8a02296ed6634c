// Decides which jobs of a long run may run side by side, and predicts the wall time.

/** Either one stage that leaves a core idle, or stages of one suite that need the whole machine. */
export interface Job {
  readonly name: string;
  readonly is_one_core: boolean;
  readonly memory_mib: number;
  /** Two jobs with this flag never overlap. */
  readonly writes_packages: boolean;
  /** The expected duration, or 0 if it is unknown. */
  readonly duration_s: number;
}

export interface Capacity {
  /** The number of one-core jobs that may run at once. */
  readonly cores: number;
  readonly memory_mib: number;
}

/**
 * The jobs that run alone keep their order and come first. The one-core jobs follow, longest first, so that both cores
 * finish at about the same time. An unknown duration counts as the longest.
 */
export function inStartOrder<T extends Job>(jobs: readonly T[]): T[] {
  const length = ({ duration_s }: Job): number => duration_s || Number.MAX_SAFE_INTEGER;
  return [
    ...jobs.filter(({ is_one_core }) => !is_one_core),
    ...jobs.filter(({ is_one_core }) => is_one_core).sort((a, b) => length(b) - length(a)),
  ];
}

/** The first waiting job that may start now. An idle machine accepts any job. */
export function nextJob<T extends Job>(
  waiting: readonly T[],
  running: readonly Job[],
  capacity: Capacity,
): T | undefined {
  if (running.length === 0) return waiting[0];
  return waiting.find((job) => {
    const together = [...running, job];
    return (
      together.length <= capacity.cores &&
      together.every(({ is_one_core }) => is_one_core) &&
      together.filter(({ writes_packages }) => writes_packages).length <= 1 &&
      together.reduce((sum, { memory_mib }) => sum + memory_mib, 0) <= capacity.memory_mib
    );
  });
}

/** Runs every job. `run` must not reject. */
export async function runJobs<T extends Job>(
  jobs: readonly T[],
  capacity: Capacity,
  run: (job: T) => Promise<void>,
): Promise<void> {
  const waiting = inStartOrder(jobs);
  const running = new Map<T, Promise<unknown>>();
  while (waiting.length + running.size > 0) {
    const job = nextJob(waiting, [...running.keys()], capacity);
    if (job === undefined) {
      await Promise.race(running.values());
    } else {
      waiting.splice(waiting.indexOf(job), 1);
      running.set(
        job,
        run(job).finally(() => running.delete(job)),
      );
    }
  }
}

/** The wall time of `runJobs` in seconds, if each job takes its expected duration. */
export function expectedSeconds(jobs: readonly Job[], capacity: Capacity): number {
  const waiting = inStartOrder(jobs);
  const ends_s = new Map<Job, number>();
  let now_s = 0;
  while (waiting.length + ends_s.size > 0) {
    const job = nextJob(waiting, [...ends_s.keys()], capacity);
    if (job === undefined) {
      now_s = Math.min(...ends_s.values());
      for (const [one, end_s] of ends_s) if (end_s === now_s) ends_s.delete(one);
    } else {
      waiting.splice(waiting.indexOf(job), 1);
      ends_s.set(job, now_s + job.duration_s);
    }
  }
  return now_s;
}
