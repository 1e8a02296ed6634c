import type { ErrorCode } from '../common/error.js';

/** OCF resource agent API 1.1, "return codes"; 191 since Pacemaker 2.0. */
export const exitCode = {
  ok: 0,
  generic: 1,
  arguments: 2,
  unimplemented: 3,
  permission: 4,
  installed: 5,
  configured: 6,
  not_running: 7,
  promoted: 8,
  failed_promoted: 9,
  degraded_promoted: 191,
} as const;

export type ExitCode = (typeof exitCode)[keyof typeof exitCode];

/** Descriptions for the man page. */
export const exitMeanings: Readonly<Record<ExitCode, string>> = {
  0: 'Success; monitor: unpromoted, with or without a complete replica, or with the paused sole copy of the guest.',
  1: 'Generic error; monitor: the engine of an unpromoted node hangs or does not answer.',
  2: 'The domain XML is missing or invalid on this node, or the node has no sync address.',
  3: 'No such action.',
  4: 'start: the effective user is not root.',
  5: 'A program, file or host capability is missing; start: a parameter is invalid, or fencing is turned off.',
  6: 'validate-all: a parameter or the resource name is invalid; start: the resource is not a promotable clone.',
  7: 'Not running: the resource is stopped, a start failed, a replica was lost, or the guest has powered itself off.',
  8: 'monitor: promoted, the guest is protected, or its outputs are held (frozen).',
  9: 'monitor: promoted, the guest is lost or unhealthy, or its engine hangs or does not answer.',
  191: 'recurring monitor, promoted: the guest runs without a complete replica, or is paused (freeze_timeout).',
};

/**
 * Pacemaker retries on another node after 2, 4 and 5 (hard errors), and on this node after 1 (soft error). No error
 * maps to 6 (fatal), because a failed secondary would then stop the guest on the primary.
 */
export const exitCodeOf: Readonly<Record<ErrorCode, ExitCode>> = {
  'bad-parameter': exitCode.installed,
  'bad-config': exitCode.arguments,
  'missing-requirement': exitCode.installed,
  'not-permitted': exitCode.permission,
  'state-unusable': exitCode.generic,
  refused: exitCode.generic,
  'not-running': exitCode.not_running,
  'engine-failed': exitCode.generic,
  protocol: exitCode.generic,
  timeout: exitCode.generic,
  unavailable: exitCode.generic,
  survivor: exitCode.generic,
  'unknown-command': exitCode.unimplemented,
};
