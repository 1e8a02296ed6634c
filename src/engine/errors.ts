// Selects among the errors in an engine's status. Up to release 0.6.0, an engine reports only its most recent error.
import type { Problem } from '../common/reason-code.js';
import type { EngineStatus } from './messages.js';

export type EngineErrors = Pick<EngineStatus, 'errors' | 'last_error' | 'last_error_cause'>;

/** Returns the error of `subsystem`. Pure. */
export function errorOf(
  engine: Partial<EngineErrors>,
  subsystem: 'disks' | 'replication',
): Problem | undefined {
  const { errors, last_error = null, last_error_cause } = engine;
  if (!errors) return last_error === null ? undefined : { reason: last_error, cause: last_error_cause };
  const error = errors.find((one) => one.subsystem === subsystem);
  return error && { reason: error.message, cause: error.cause };
}
