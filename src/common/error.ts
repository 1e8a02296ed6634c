/** The categories of user-facing errors. Each maps to one OCF exit code. */
export const errorCodes = [
  /** An OCF parameter is wrong on every node. */
  'bad-parameter',
  /** The VM's config file is wrong or missing on this node. */
  'bad-config',
  /** A file, program or host capability is missing. */
  'missing-requirement',
  /** Needs root. */
  'not-permitted',
  /** state.json cannot be read, trusted or written. */
  'state-unusable',
  /** The operation is not allowed in the current state. */
  'refused',
  /** The resource is not running on this node. */
  'not-running',
  /** The engine failed or exited. */
  'engine-failed',
  /** A socket peer violated the protocol. */
  'protocol',
  /** An operation timed out. */
  'timeout',
  /** The cluster or the resolver is temporarily unavailable. */
  'unavailable',
  /** A process outlived SIGKILL. */
  'survivor',
  /** An action or command that does not exist. */
  'unknown-command',
] as const;

export type ErrorCode = (typeof errorCodes)[number];

/** An expected failure. Its message gives the cause and the remedy. Any other exception is a bug. */
export class AgentError extends Error {
  readonly code: ErrorCode;

  constructor(code: ErrorCode, message: string, options?: { cause?: unknown }) {
    super(message, options);
    this.name = 'AgentError';
    this.code = code;
  }
}

/** Maximum number of characters of external text in a message. */
const quoteMax = 200;

/** Truncates external text for use in an error message. */
export function quote(text: string): string {
  return text.length <= quoteMax ? text : `${text.slice(0, quoteMax)}… (${text.length} characters)`;
}

/** Limits the length of a message. It drops the middle, because a message starts with its cause and ends with its remedy. */
export function elide(message: string, length: number): string {
  const mark = ' [...] ';
  const half = Math.floor((length - mark.length) / 2);
  return message.length <= length ? message : message.slice(0, half) + mark + message.slice(-half);
}

/** The message of an Error, or any other thrown value as a string. */
export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** @returns the code of a system error (`ENOENT`), or undefined. */
export function systemCodeOf(error: unknown): string | undefined {
  if (error instanceof Error && 'code' in error && typeof error.code === 'string') return error.code;
  return undefined;
}

/** Wraps a thrown value, unless it already is an AgentError. */
export function toAgentError(error: unknown, code: ErrorCode): AgentError {
  return error instanceof AgentError ? error : new AgentError(code, messageOf(error), { cause: error });
}
