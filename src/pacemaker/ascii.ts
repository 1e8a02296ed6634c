// Pacemaker carries only ASCII safely. attrd_updater rejects any other argument, whatever the locale. Pacemaker 2.1.5
// drops the text after a quote that follows another character, and cuts an exit reason at any byte.
//
// Other characters therefore travel as `\uXXXX`. JSON has the same escapes, so every release reads an escaped JSON value.

/** The part of an escape after its backslash. */
const CODE = String.raw`u(?:005c|(?!00[0-7])[\da-f]{4})`;
const OTHER = String.raw`[\u0080-\uffff]`;

/** Both directions skip a pair of backslashes, which is JSON's form of one backslash. */
const UNSAFE = new RegExp(String.raw`\\\\|\\(?=${CODE}|${OTHER})|${OTHER}`, 'g');
const ESCAPES = new RegExp(String.raw`\\\\|\\${CODE}`, 'g');

export function toAscii(text: string): string {
  return text.replace(UNSAFE, (found) =>
    found.length === 2 ? found : `\\u${found.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

/** Reverses {@link toAscii}. */
export function fromAscii(text: string): string {
  return text.replace(ESCAPES, (found) =>
    found.length === 2 ? found : String.fromCharCode(Number.parseInt(found.slice(2), 16)),
  );
}

/** The cibadmin of Pacemaker 3 rejects other arguments too. XML has its own escapes. */
export function toAsciiXml(xml: string): string {
  return xml.replace(/\P{ASCII}/gu, (character) => `&#${character.codePointAt(0) ?? 0};`);
}
