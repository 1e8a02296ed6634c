import { failuresOf } from '../pacemaker/cluster-status.js';
import { adviceAttribute } from '../supervisor/boot/attributes.js';
import type { Verdict, VmEvidence } from './assess.js';

/** Replaces the reason and the next step if a supervisor has published advice. */
export async function withBootAdvice<Result extends Verdict>(
  { resource, cluster, instances }: VmEvidence,
  verdict: Result,
): Promise<Result> {
  const waiting = instances.filter(({ status }) => status === 'empty' || status === 'outdated');
  if (waiting.length === 0 || (verdict.state !== 'down' && verdict.state !== 'unprotected')) return verdict;
  const published = await adviceAttribute.query(resource);
  const advice = waiting.map(({ node }) => published.get(node)).find(Boolean);
  if (!advice) return verdict;
  // A node may have reported nothing because its start failed.
  const failures = typeof cluster === 'string' ? [] : failuresOf(cluster, resource);
  const failure = failures.findLast(({ node }) => !instances.some((one) => one.node === node));
  const reason = failure ? `${advice.reason} (${failure.summary})` : advice.reason;
  return { ...verdict, reason, next_step: advice.next_step };
}
