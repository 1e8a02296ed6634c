import { writeAll } from '../common/write-all.js';
import { fromAscii, toAscii } from './ascii.js';

/** Replaces control characters, which would end the line early or alter the reader's terminal. */
export function oneLine(text: string): string {
  // eslint-disable-next-line no-control-regex
  return text.replaceAll(/[\u0000-\u001f\u007f]+/g, ' ').trim();
}

/** EXIT_REASON_MAX_LEN of Pacemaker's services library. */
const EXIT_REASON_BYTES = 128;

/** Ends a shortened reason if it fits. */
const OMISSION = ' ...';
const POINTER = ' (see kemari doctor)';
const MARKS = [OMISSION + POINTER, OMISSION];
const CLAUSE_END = String.raw`[;:.] |, or |(?<![;:.,]) (?:\(|or )`;
const HALF_ESCAPE = /\\(?:u[\da-f]{0,3})?$/;

/**
 * The form of a reason that Pacemaker stores whole. A long reason loses whole clauses, because half a remedy may do harm.
 * Only a first clause, which is the cause, is cut between words.
 */
export function storedReason(reason: string): string {
  const text = toAscii(cibText(reason));
  if (text.length <= EXIT_REASON_BYTES) return text;
  const before = (boundary: string) =>
    new RegExp(`^.{1,${EXIT_REASON_BYTES}}(?=${boundary})`).exec(text)?.[0];
  const kept = before(CLAUSE_END) ?? before(' ') ?? text.slice(0, EXIT_REASON_BYTES).replace(HALF_ESCAPE, '');
  return kept + (MARKS.find((mark) => kept.length + mark.length <= EXIT_REASON_BYTES) ?? '');
}

const isMarked = (stored: string): boolean => MARKS.some((mark) => stored.endsWith(mark));

export function mayBeShortened(stored: string): boolean {
  return isMarked(stored) || toAscii(stored).length + OMISSION.length > EXIT_REASON_BYTES;
}

/** Replaces a shortened reason with the text that its node has published, unless that text is of another failure. */
export function wholeReason(stored: string, node: string, published: string | undefined): string {
  if (published !== undefined && fromAscii(storedReason(published)) === stored) return published;
  if (!isMarked(stored)) return stored;
  return `${stored.replace(POINTER, '')} (Pacemaker's log on ${node} has the whole text)`;
}

/** Pacemaker displays `<` as `&lt;`, so angle brackets become square brackets. */
function cibText(reason: string): string {
  return oneLine(reason).replaceAll('…', '...').replaceAll('<', '[').replaceAll('>', ']');
}

/**
 * Formats an OCF 1.1 exit reason. Pacemaker stores the last exit reason of an action, and cuts it at any byte. A long reason is
 * therefore followed by a shortened one. The first remains for Pacemaker's log, for pcs and for manual calls.
 */
export function exitReasonLine(reason: string): string {
  return [...new Set([toAscii(cibText(reason)), storedReason(reason)])]
    .map((one) => `ocf-exit-reason:${one}\n`)
    .join('');
}

let written = '';

export function writeExitReason(reason: string): void {
  written = cibText(reason);
  writeAll(2, exitReasonLine(reason));
}

/** The last reason that this bundle has written, if Pacemaker cannot store all of it. */
export function overlongReason(): string | undefined {
  return toAscii(written).length > EXIT_REASON_BYTES ? written : undefined;
}
