import { limits } from '../common/limits.js';
import { constraintPath, formatConstraint, type FencingConstraint } from './fencing-constraint.js';
import { GrowingTimeout } from './growing-timeout.js';
import { tool } from './tools.js';

const timeout = new GrowingTimeout();

/** Pacemaker validates the whole CIB after each update, so a large one takes longer. */
async function updateCib(args: readonly string[]): Promise<void> {
  const range = { min_ms: limits.cluster_tool_ms, max_ms: limits.cluster_tool_max_ms };
  await timeout.run(range, (timeout_ms) => tool('cibadmin', args, limits.cib_bytes, timeout_ms));
}

/**
 * Creates the fencing constraint. cibadmin rejects a duplicate id (exit code 108), so the first node wins a race.
 * @throws AgentError if the constraint exists or the update fails
 */
export async function placeConstraint(
  resource: string,
  target: string,
  constraint: FencingConstraint,
): Promise<void> {
  const xml = formatConstraint(resource, target, constraint);
  await updateCib(['--create', '--scope', 'constraints', '--xml-text', xml]);
}

/** Deletes this constraint unless another one has replaced it. @throws AgentError if the update fails */
export async function removeConstraint(resource: string, constraint: FencingConstraint): Promise<void> {
  await updateCib(['--delete', '--xpath', constraintPath(resource, constraint)]);
}

export async function replaceConstraint(
  resource: string,
  { stale, constraint, target }: { stale: FencingConstraint; constraint: FencingConstraint; target: string },
): Promise<void> {
  await removeConstraint(resource, stale);
  await placeConstraint(resource, target, constraint);
}
