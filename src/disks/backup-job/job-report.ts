// What the jobs on the nodes tell each other, in a private node attribute. They need no shared directory for it. Pure.
import { sha256 } from '../checksum.js';

/** How long a job waits while no node works on a backup. It covers a late start of a job, and a failover with fencing. */
export const IDLE_TIMEOUT_MS = 180_000;

export interface JobReport {
  /** A random name of the job. */
  readonly run: string;
  /** Grows while the job works on a backup. */
  readonly heartbeat: number;
  /** The wall clock time of the report. */
  readonly time_ms: number;
  /** The jobs on the other nodes that have run together with this one. */
  readonly partners: readonly string[];
  /** The VMs that this job has backed up, or whose failure it reports. */
  readonly finished: readonly string[];
}

/** Jobs for different directories ignore each other. */
export function jobAttribute(directory: string): string {
  return `kemari.backup-job.${sha256(Buffer.from(directory)).slice(0, 12)}`;
}

export function formatJobReport({ run, heartbeat, time_ms, partners, finished }: JobReport): string {
  return [run, heartbeat, time_ms, partners.join(','), finished.join(',')].join(':');
}

/** @returns undefined if the value is malformed */
export function parseJobReport(text: string): JobReport | undefined {
  const match = /^([\w-]+):(\d{1,15}):(\d{1,15}):([^:]*):([^:]*)$/.exec(text);
  if (!match) return undefined;
  const list = (field = ''): string[] => field.split(',').filter((item) => item !== '');
  return {
    run: match[1] ?? '',
    heartbeat: Number(match[2]),
    time_ms: Number(match[3]),
    partners: list(match[4]),
    finished: list(match[5]),
  };
}

/** Follows the reports of the other jobs. A report outlasts its job, so last night's must not count. */
export class JobWatch {
  /** The runs of the jobs that run together with this one. */
  readonly partners = new Set<string>();
  /** The node that has finished each VM. */
  readonly finished = new Map<string, string>();
  readonly #node: string;
  readonly #previous = new Map<string, JobReport>();
  /** The partners of the previous job on this node. */
  #formerPartners: readonly string[] | undefined;

  constructor(node: string) {
    this.#node = node;
  }

  /**
   * @param reports by node
   * @returns whether any job has worked since the last call
   */
  update(reports: ReadonlyMap<string, JobReport>, now_ms: number): boolean {
    this.#formerPartners ??= reports.get(this.#node)?.partners ?? [];
    let hasWorked = false;
    for (const [node, report] of reports) {
      const previous = this.#previous.get(node) ?? report;
      this.#previous.set(node, report);
      const hasChanged = previous.run !== report.run || previous.heartbeat !== report.heartbeat;
      hasWorked ||= hasChanged && report.heartbeat > 0;
      // A short job may have ended before this one started.
      const isRecent =
        Math.abs(now_ms - report.time_ms) <= IDLE_TIMEOUT_MS && !this.#formerPartners.includes(report.run);
      if (node === this.#node || !(hasChanged || isRecent)) continue;
      this.partners.add(report.run);
      for (const resource of report.finished) this.finished.set(resource, node);
    }
    return hasWorked;
  }
}
