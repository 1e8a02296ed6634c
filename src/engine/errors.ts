// Selects among the errors in an engine's status.
import type { Problem } from '../common/reason-code.js';
import type { EngineStatus } from './messages.js';

export type EngineErrors = Pick<EngineStatus, 'errors'>;

/** Returns the error of `subsystem`. Pure. */
export function errorOf({ errors }: EngineErrors, subsystem: 'disks' | 'replication'): Problem | undefined {
  const error = errors?.find((one) => one.subsystem === subsystem);
  return error && { reason: error.message, cause: error.cause };
}
