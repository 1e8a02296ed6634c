// Reason codes identify the problems that have their own remedy. They are a stable interface: see docs/reference/compatibility.md.
import * as v from 'valibot';

export const reasonCodes = [
  // The engine sets these. See native/src/support/report.rs.
  'no-space',
  'foreign-disk',
  'newer-disk',
  'storage-differs',
  'ceph-blocklist',
  'peer-unreachable',
  'no-route',
  'link-lost',
  'wrong-peer',
  'sync-key',
  'transport-differs',
  'release-differs',
  'cpu-differs',
  'medium-differs',
  'machine-differs',
  'peer-keeps-state',
  'peer-memory',
  'restore-failed',
  'sync-too-slow',
  'resync-limited',
  'disk-failing',
  // The supervisor sets these.
  'slow-link',
  'health-check',
  'agent-silent',
  'file-systems-frozen',
  'guest-unreachable',
  'network-missing',
  'network-recovering',
  'peer-avoided',
  'protection-off',
  'move-waits',
  'failover-journal',
  // `kemari status` sets this one.
  'primary-silent',
  // These identify hazards.
  'device-ejected',
  'link-loss',
  'link-bandwidth',
  'secondary-cpu',
  'secondary-disk',
  'directory-unwritable',
  'image-lost',
  'need-missing',
  'ram-mismatch',
  'replica-unreadable',
  // Only a supervisor of release 0.8.0 sets this one.
  'hyperv-clock',
  'bitmap-lost',
  'peer-unreported',
] as const;
export type ReasonCode = (typeof reasonCodes)[number];

/** Without `node`, the problem arose on the node that reports it. */
const cause = v.object({ code: v.picklist(reasonCodes), node: v.optional(v.string()) });
export type Cause = v.InferOutput<typeof cause>;

/** Reads a code of a later release as a missing one. */
export const optionalCause = v.fallback(v.optional(cause), undefined);

/** A message for people, and its reason code if it has one. */
export interface Problem {
  readonly reason: string;
  readonly cause?: Cause | undefined;
}

/** A problem that the supervisor finds itself. It must have a code, and therefore a remedy. */
export interface CodedProblem extends Problem {
  readonly cause: Cause;
}

/** Returns undefined without a reason. */
export function coded(code: ReasonCode, reason: string | null | undefined): CodedProblem | undefined {
  return typeof reason === 'string' ? { reason, cause: { code } } : undefined;
}

/** A plain message is a problem without a reason code. */
export function asProblem(problem: Problem | string): Problem {
  return typeof problem === 'string' ? { reason: problem } : problem;
}

/** Returns the value of the cause attribute, `CODE[:NODE]`, or null to delete it. */
export function formatCause(value: Cause | undefined): string | null {
  if (!value) return null;
  return value.node === undefined ? value.code : `${value.code}:${value.node}`;
}

/** Returns undefined for a missing value and for a code that this version does not know. */
export function parseCause(value = ''): Cause | undefined {
  const [, code, node] = /^([^:]+)(?::(\S+))?$/.exec(value) ?? [];
  return v.parse(optionalCause, { code, node });
}

/** Whether a secondary reports the guest's network as its problem. */
export function isReplicaNetworkProblem(cause: Cause | undefined): boolean {
  return cause?.code === 'network-missing' || cause?.code === 'network-recovering';
}
