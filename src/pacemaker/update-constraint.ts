import { constraintPath, formatConstraint, type FencingConstraint } from './fencing-constraint.js';
import { tool } from './tools.js';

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
  await tool('cibadmin', ['--create', '--scope', 'constraints', '--xml-text', xml]);
}

/** Deletes this constraint unless another one has replaced it. @throws AgentError if the update fails */
export async function removeConstraint(resource: string, constraint: FencingConstraint): Promise<void> {
  await tool('cibadmin', ['--delete', '--xpath', constraintPath(resource, constraint)]);
}
