// The value of `pcs alert recipient add`. Pure.
import { createHash } from 'node:crypto';
import { AgentError, quote } from '../common/error.js';
import { isPrintable } from '../common/printable.js';

/** One address or local user. sendmail cannot take it for an option, a file, a pipe or a list. */
const ADDRESS = /^\w[\w.+='-]{0,63}(?:@[A-Za-z\d][A-Za-z\d.-]{0,252})?$/;

export interface Recipient {
  readonly kind: 'address' | 'program';
  readonly value: string;
  /** Stands for the recipient in the names of node attributes. */
  readonly key: string;
}

/** @throws AgentError bad-parameter */
export function parseRecipient(value = ''): Recipient {
  const key = createHash('sha256').update(value).digest('hex').slice(0, 12);
  if (value.startsWith('/') && isPrintable(value)) return { kind: 'program', value, key };
  if (ADDRESS.test(value)) return { kind: 'address', value, key };
  throw new AgentError(
    'bad-parameter',
    value === ''
      ? 'the alert has no recipient: add one with pcs alert recipient add ALERT value=ADDRESS'
      : `the recipient "${quote(value)}" is neither one mail address nor the absolute path of a program: change it with pcs alert recipient update RECIPIENT value=ADDRESS`,
  );
}
