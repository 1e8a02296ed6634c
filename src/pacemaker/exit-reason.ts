import { writeAll } from '../common/write-all.js';

/**
 * Formats an OCF 1.1 exit reason. Pacemaker keeps the first 128 bytes. It displays `<` as `&lt;`, so angle brackets
 * become square brackets.
 */
export function exitReasonLine(reason: string): string {
  // Control characters would end the line early or alter the reader's terminal.
  // eslint-disable-next-line no-control-regex
  const line = reason.replaceAll(/[\u0000-\u001f\u007f]+/g, ' ').trim();
  return `ocf-exit-reason:${line.replaceAll('<', '[').replaceAll('>', ']')}\n`;
}

export function writeExitReason(reason: string): void {
  writeAll(2, exitReasonLine(reason));
}
