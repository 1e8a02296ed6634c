import type { Finding } from './finding.js';

/** Below this, the logs of a single incident may not fit. */
const MIN_FREE_BYTES = 128 * 1024;

export interface LogEvidence {
  readonly log_dir: string;
  /** Undefined if it is unknown. */
  readonly free_bytes: number | undefined;
}

/** Pure. */
export function examineLogs(node: string, { log_dir, free_bytes }: LogEvidence): Finding[] {
  if (free_bytes === undefined || free_bytes >= MIN_FREE_BYTES) return [];
  const says = `the file system of ${log_dir} is full: log entries can be lost`;
  return [{ about: `logs on ${node}`, verdict: 'weak', says, remedy: `free space for ${log_dir}` }];
}
