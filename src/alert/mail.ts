// Formats a message as a mail for sendmail(8), which adds the sender and the date. Pure.
import type { Message } from './message.js';

/** With its name, the header fits in 78 characters (RFC 5322, section 2.1.1). */
const PLAIN_SUBJECT = /^[ -~]{0,69}$/;
const PLAIN_LINE = /^[ -~]{0,998}$/;
/** Up to 36 bytes, so that a line with an encoded word has at most 76 characters (RFC 2047, section 2). */
const WORD = /.{1,9}/gsu;

const base64 = (text: string): string => Buffer.from(text).toString('base64');

function encodeSubject(subject: string): string {
  // A mail reader would decode a name that looks like an encoded word.
  if (PLAIN_SUBJECT.test(subject) && !subject.includes('=?')) return subject;
  return (subject.match(WORD) ?? []).map((word) => `=?UTF-8?B?${base64(word)}?=`).join('\n ');
}

/** @param address has passed `parseRecipient` */
export function formatMail(address: string, { subject, body }: Message): string {
  const isPlain = body.split('\n').every((line) => PLAIN_LINE.test(line));
  return [
    `To: ${address}`,
    `Subject: ${encodeSubject(subject)}`,
    'Auto-Submitted: auto-generated',
    'MIME-Version: 1.0',
    'Content-Type: text/plain; charset=UTF-8',
    `Content-Transfer-Encoding: ${isPlain ? '7bit' : 'base64'}`,
    '',
    isPlain ? body : base64(body.replaceAll('\n', '\r\n')).replace(/.{1,76}/g, '$&\n'),
  ].join('\n');
}
