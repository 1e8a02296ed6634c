import { writeAll } from '../common/write-all.js';

/** Replaces control characters, which would end the line early or alter the reader's terminal. */
export function oneLine(text: string): string {
  // eslint-disable-next-line no-control-regex
  return text.replaceAll(/[\u0000-\u001f\u007f]+/g, ' ').trim();
}

/**
 * Reduces text to ASCII for the CIB. Pacemaker may cut a text within a multi-byte character, and its tools reject or
 * garble invalid UTF-8. A node with Kemari 0.2.0 cannot read a CIB that contains U+FFFD.
 */
export function asciiText(text: string): string {
  // The decomposition turns an ellipsis into three dots. Accents and degree signs are dropped.
  return text
    .normalize('NFKD')
    .replaceAll(/[\p{M}\u00b0]/gu, '')
    .replaceAll(/[^ -~]/gu, '?');
}

/**
 * Formats an OCF 1.1 exit reason. Pacemaker keeps the first 128 bytes. It displays `<` as `&lt;`, so angle brackets
 * become square brackets.
 */
export function exitReasonLine(reason: string): string {
  return `ocf-exit-reason:${asciiText(oneLine(reason)).replaceAll('<', '[').replaceAll('>', ']')}\n`;
}

export function writeExitReason(reason: string): void {
  writeAll(2, exitReasonLine(reason));
}
