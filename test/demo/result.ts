// The demo's result: its JSON object, guarantees and measurements.
import type { Reporter } from './reporter.js';

export interface DemoResult {
  connection_survived: boolean;
  answers: number;
  answers_lost: number;
  answers_repeated: number;
  fenced: boolean;
  answered_before_fencing: boolean;
  promoted_node: string;
  crash_to_first_reply_ms: number;
  crash_to_fenced_ms: number;
  reprotected: boolean;
  /** From the dead host's power-on to a complete replica on it. */
  reprotect_ms: number;
  planned_move_gap_ms: number;
  checkpoints: number;
  pause_p50_ms: number;
  pause_p99_ms: number;
  echo_p50_ms: number;
  echo_p99_ms: number;
  echo_unprotected_p50_ms: number;
  engine_extra_memory_mib: number;
  monitor_p50_ms: number;
  accel: string;
}

/** The guarantees. They hold on any host, and the demo fails if one is violated. */
export function checkGuarantees(result: DemoResult, survivor: string): [boolean, string][] {
  return [
    [result.connection_survived, 'one TCP connection survived the power failure and the switchover'],
    [result.answers_lost === 0, `no reply was lost (${result.answers} replies, ${result.answers_lost} lost)`],
    [
      result.answers_repeated === 0,
      `the guest's memory was never rolled back (${result.answers_repeated} repeated)`,
    ],
    [result.answered_before_fencing, 'the guest answered before the fencing ended'],
    [result.fenced, 'the failed host was fenced'],
    [result.promoted_node === survivor, `Pacemaker promoted the replica on ${result.promoted_node}`],
    [result.reprotected, 'the failed host rejoined and the guest was protected again'],
  ];
}

/** Prints the result and returns whether every guarantee held. Measurements depend on the host and are not judged. */
export function summarize(reporter: Reporter, result: DemoResult, survivor: string): boolean {
  reporter.title('Guarantees');
  const guarantees = checkGuarantees(result, survivor);
  for (const [held, text] of guarantees) reporter.verdict(held, text);
  reporter.title('Measurements');
  const shown = (value: number) => Math.round(value * 100) / 100;
  reporter.output(
    [
      `power cut to first reply     ${Math.round(result.crash_to_first_reply_ms)} ms`,
      `power cut to end of fencing  ${Math.round(result.crash_to_fenced_ms)} ms`,
      `power-on to protected        ${Math.round(result.reprotect_ms)} ms`,
      `switchover downtime          ${Math.round(result.planned_move_gap_ms)} ms`,
      `checkpoints                  ${result.checkpoints}`,
      `checkpoint pause, p50 / p99  ${shown(result.pause_p50_ms)} / ${shown(result.pause_p99_ms)} ms`,
      `protected echo, p50 / p99    ${shown(result.echo_p50_ms)} / ${shown(result.echo_p99_ms)} ms`,
      `unprotected echo, p50        ${shown(result.echo_unprotected_p50_ms)} ms`,
      `protection adds to an echo   ${shown(result.echo_p50_ms - result.echo_unprotected_p50_ms)} ms`,
      `engine memory overhead       ${shown(result.engine_extra_memory_mib)} MiB`,
      `monitor action, p50          ${shown(result.monitor_p50_ms)} ms`,
      `accelerator                  ${result.accel}`,
    ].join('\n'),
  );
  return guarantees.every(([held]) => held);
}
