import { writeAll } from '../common/write-all.js';

/** Replaces control characters, which would end the line early or alter the reader's terminal. */
export function oneLine(text: string): string {
  // eslint-disable-next-line no-control-regex
  return text.replaceAll(/[\u0000-\u001f\u007f]+/g, ' ').trim();
}

/**
 * Formats an OCF 1.1 exit reason. Pacemaker keeps the first 128 bytes. It displays `<` as `&lt;`, so angle brackets
 * become square brackets.
 */
export function exitReasonLine(reason: string): string {
  return `ocf-exit-reason:${oneLine(reason).replaceAll('<', '[').replaceAll('>', ']')}\n`;
}

export function writeExitReason(reason: string): void {
  writeAll(2, exitReasonLine(reason));
}
