import { claimPath, formatClaim, type Claim } from './claim.js';
import { tool } from './tools.js';

/**
 * Creates the fencing constraint. cibadmin rejects a duplicate id (exit code 108), so the first node wins a race.
 * @throws AgentError if the constraint exists or the update fails
 */
export async function placeClaim(resource: string, target: string, claim: Claim): Promise<void> {
  const xml = formatClaim(resource, target, claim);
  await tool('cibadmin', ['--create', '--scope', 'constraints', '--xml-text', xml]);
}

/** Deletes this constraint unless another one has replaced it. @throws AgentError if the update fails */
export async function removeClaim(resource: string, claim: Claim): Promise<void> {
  await tool('cibadmin', ['--delete', '--xpath', claimPath(resource, claim)]);
}
