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

/** EXIT_REASON_MAX_LEN of Pacemaker's services library. */
const EXIT_REASON_BYTES = 128;

/** The programs that messages tell the operator to run. Any other program counts if an option follows its name. */
const PROGRAMS =
  'kemari|pcs|crm\\w*|stonith_admin|corosync-\\w+|virsh|xl|qemu-img|rbd|cryptsetup|ovs-vsctl|ip|systemctl|modprobe|' +
  'apt-get|dnf|zypper|chmod|chown|mkdir|cp|mv|rm';
/** A command at the end of a text. Punctuation or a parenthesis after the command would show that it is complete. */
const OPEN_COMMAND = new RegExp(
  `(?<=^|[ (])(?:${PROGRAMS}|[\\w-]+(?= --?[a-z]))(?: (?!\\()\\S*[^\\s,;:.)])*$`,
);

/** Shortens a text between two words, and never within a command. A partial command may do harm when it is run. */
export function shorten(text: string, length: number): string {
  if (text.length <= length) return text;
  const end = text.lastIndexOf(' ', length);
  if (end <= 0) return text.slice(0, length);
  const nextWord = /^ [^ ,;:)]*/.exec(text.slice(end))?.[0].replace(/\.$/, '') ?? '';
  const command = OPEN_COMMAND.exec(text.slice(0, end) + nextWord);
  const kept = text.slice(0, Math.min(command?.index ?? end, end)).replace(/[ ,;:(]+$/, '');
  return `${kept} ...`.length <= length ? `${kept} ...` : kept;
}

/**
 * Formats an OCF 1.1 exit reason. Pacemaker displays `<` as `&lt;`, so angle brackets become square brackets.
 *
 * Pacemaker stores the last exit reason of an action, and cuts it at any byte. A long reason is therefore followed by a
 * shortened one. The first remains for Pacemaker's log, for pcs and for manual calls.
 */
export function exitReasonLine(reason: string): string {
  const whole = asciiText(oneLine(reason)).replaceAll('<', '[').replaceAll('>', ']');
  return [...new Set([whole, shorten(whole, EXIT_REASON_BYTES)])]
    .map((one) => `ocf-exit-reason:${one}\n`)
    .join('');
}

export function writeExitReason(reason: string): void {
  writeAll(2, exitReasonLine(reason));
}
