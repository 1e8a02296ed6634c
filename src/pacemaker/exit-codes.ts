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

/** What each says of this agent, for the man page. */
export const exitMeanings: Readonly<Record<ExitCode, string>> = {
  0: 'Done; monitor: unpromoted, the replica is complete, or there is none yet, or the guest is parked here.',
  1: 'Failed here and now; monitor: the engine of an unpromoted node hangs or does not answer.',
  2: 'The domain XML is missing or wrong on this node, or no address of it is known.',
  3: 'No such action.',
  4: 'start: the effective user is not root.',
  5: 'A program, file or ability of this host is missing; start: a parameter is wrong, or fencing is turned off.',
  6: 'validate-all: a parameter or the resource name is invalid; start: the resource is not a promotable clone.',
  7: 'Nothing runs here, a start failed, a replica was lost, or the guest has powered itself off.',
  8: 'monitor: promoted, the guest is protected, or its outputs are held (frozen).',
  9: 'monitor: promoted, the guest is lost or sick, or its engine hangs or does not answer.',
  191: 'recurring monitor, promoted: the guest runs without a complete replica, or is paused (freeze_timeout).',
};

/**
 * Pacemaker tries again elsewhere after 2, 4 and 5 (hard: this node only), and here after 1 (soft). After 6 (fatal: every node) it
 * would stop the guest that runs elsewhere, and that because a replica could not be started: no error maps to 6.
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
