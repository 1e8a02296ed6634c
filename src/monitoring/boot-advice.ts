import { adviceAttribute } from '../supervisor/boot/attributes.js';
import type { Verdict, VmEvidence } from './assess.js';

/** Replaces the reason and the next step if a supervisor waits for the operator to choose between the nodes' disks. */
export async function withBootAdvice<Result extends Verdict>(
  { resource, instances }: VmEvidence,
  verdict: Result,
): Promise<Result> {
  const waiting = instances.filter(({ status }) => status === 'empty' || status === 'outdated');
  if (waiting.length === 0 || (verdict.state !== 'down' && verdict.state !== 'unprotected')) return verdict;
  const published = await adviceAttribute.query(resource);
  return { ...verdict, ...waiting.map(({ node }) => published.get(node)).find(Boolean) };
}
