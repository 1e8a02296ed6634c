import { AgentError, messageOf, type ErrorCode } from '../common/error.js';

/** The error numbers that clients know. See https://libvirt.org/html/libvirt-virterror.html. */
const NUMBERS = {
  internal: 1,
  'not-supported': 3,
  'invalid-argument': 8,
  failed: 9,
  denied: 29,
  malformed: 39,
  'no-domain': 42,
  'wrong-state': 55,
  timeout: 68,
  'no-metadata': 80,
  'agent-silent': 86,
} as const;
export type LibvirtErrorKind = keyof typeof NUMBERS;

/** An error that the server returns to the client. */
export class LibvirtError extends Error {
  readonly kind: LibvirtErrorKind;

  constructor(kind: LibvirtErrorKind, message: string) {
    super(message);
    this.name = 'LibvirtError';
    this.kind = kind;
  }

  get number(): number {
    return NUMBERS[this.kind];
  }
}

export function notSupported(what: string, remedy: string): LibvirtError {
  return new LibvirtError('not-supported', `${what} is not supported by Kemari: ${remedy}`);
}

const KINDS: Partial<Record<ErrorCode, LibvirtErrorKind>> = {
  'not-permitted': 'denied',
  'not-running': 'wrong-state',
  timeout: 'timeout',
};

export function toLibvirtError(error: unknown): LibvirtError {
  if (error instanceof LibvirtError) return error;
  if (error instanceof AgentError) return new LibvirtError(KINDS[error.code] ?? 'failed', error.message);
  return new LibvirtError('internal', `internal error in Kemari's libvirt server: ${messageOf(error)}`);
}
