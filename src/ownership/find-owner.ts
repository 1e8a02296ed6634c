// Asks the cluster whether another VM owns a disk.
import { AgentError } from '../common/error.js';
import { attributeName, type AttributeKey } from '../common/node-attributes.js';
import { isValidResourceName, pathsOf, type Environment } from '../common/paths.js';
import { descendants, type Element } from '../common/xml.js';
import { nameOfSource } from '../domain/disk-source.js';
import type { Vm } from '../domain/vm.js';
import { parseCib } from '../pacemaker/cib.js';
import { idOf, vmResources } from '../pacemaker/resources.js';
import { cib, NoAttributeError, readAttributes, tool } from '../pacemaker/tools.js';
import { parseNodeState } from '../state/attribute.js';
import { parseClaim, readStoredClaim, type DiskClaim } from './claim.js';
import { diskOwnedBy, type Claimant } from './decide-owner.js';
import { collide, disksOfDomain, keyDisks, type KeyedDisk } from './disk-keys.js';
import { readDomainOf } from './domains.js';

/** The VM that wants the disks. */
export interface Applicant {
  readonly resource: string;
  readonly node: string;
  readonly env: Environment;
}

export interface Conflict {
  readonly disk: string;
  readonly owner: string;
}

export function describeConflict(
  { disk, owner }: Conflict,
  resource: string,
): { reason: string; next_step: string } {
  return {
    reason: `the VM ${owner} owns ${disk}`,
    next_step: `give ${resource} its own disk in its domain XML, on every node`,
  };
}

export function conflictError(conflict: Conflict, resource: string): AgentError {
  const { reason, next_step } = describeConflict(conflict, resource);
  return new AgentError('refused', `${reason}: ${next_step}`);
}

/** For a command that overwrites the disks. @throws AgentError refused, or as {@link findConflict} */
export async function requireOwnDisks(applicant: Applicant, vm: Vm): Promise<void> {
  const conflict = await findConflict(applicant, await keyDisks(disksOfDomain(vm), applicant.node));
  if (conflict) throw conflictError(conflict, applicant.resource);
}

/** @throws AgentError if the cluster does not answer */
export async function findConflict(
  applicant: Applicant,
  disks: readonly KeyedDisk[],
): Promise<Conflict | undefined> {
  const cluster = await cib();
  const isWanted = (theirs: KeyedDisk) => disks.some((disk) => collide(disk, theirs));
  let best: { readonly conflict: Conflict; readonly claimant: Claimant } | undefined;
  let own: Claimant | undefined;
  for (const resource of knownResources(cluster).filter((one) => one !== applicant.resource)) {
    const other = { ...applicant, resource };
    const claims = await readClaims(other);
    const isUnclaimed = claims.length > 0 && !claims.some((claim) => claim.disks.some(isWanted));
    if (isUnclaimed && !(await namesDisk(cluster, resource, disks))) continue;
    own ??= await readClaimant(cluster, applicant, await readClaims(applicant), disks);
    const claimant = await readClaimant(cluster, other, claims);
    const disk = diskOwnedBy(claimant, own);
    // Another copy of the same domain XML may also outrank this VM, without being the owner.
    if (disk && (!best || diskOwnedBy(claimant, best.claimant)))
      best = { conflict: { disk: disk.name, owner: resource }, claimant };
  }
  return best?.conflict;
}

/** The domain XML may be newer than the claims. Compares only names, because another VM's storage may hang. */
async function namesDisk(cluster: Element, resource: string, disks: readonly KeyedDisk[]): Promise<boolean> {
  const entry = vmResources(cluster).find(({ id }) => id === resource);
  const domain = entry && (await readDomainOf(entry));
  const names = domain ? disksOfDomain(domain.vm).map(({ source }) => nameOfSource(source)) : [];
  return disks.some(({ name, read_only }) => !read_only && names.includes(name));
}

/** Includes the deleted resources that Pacemaker may still be stopping. */
function knownResources(cluster: Element): string[] {
  const recorded = descendants(cluster, 'lrm_resource')
    .filter(({ attributes }) => attributes.get('provider') === 'kemari')
    .map((history) => idOf(history).replace(/:\d+$/, ''));
  return [...new Set([...vmResources(cluster).map(({ id }) => id), ...recorded])].filter(isValidResourceName);
}

type NodeClaim = DiskClaim & { readonly node: string };

/** After a cluster restart, the stored claim is available before the attribute. */
async function readClaims({ resource, node: me, env }: Applicant): Promise<NodeClaim[]> {
  const claims = new Map(
    [...(await query('disk_claim', resource))].map(([node, text]) => [node, parseClaim(text)]),
  );
  if (!claims.has(me)) claims.set(me, await readStoredClaim(pathsOf(resource, env)));
  return [...claims].flatMap(([node, claim]) => (claim ? [{ ...claim, node }] : []));
}

/** @param wanted the disks of the applicant. Its own attempt to boot gives it no rank */
async function readClaimant(
  cluster: Element,
  { resource, node }: Applicant,
  claims: readonly NodeClaim[],
  wanted?: readonly KeyedDisk[],
): Promise<Claimant> {
  const resources = vmResources(cluster);
  const entry = resources.find(({ id }) => id === resource);
  const published = await query('node_state', resource);
  const states = [...published.values()].flatMap((text) => parseNodeState(text) ?? []);
  const claimed = claims.flatMap(({ disks }) => disks);
  const rank = {
    position: entry ? resources.indexOf(entry) : Infinity,
    claimed,
    has_run: states.some(({ generation }) => generation > 0),
  };
  if (wanted) return { ...rank, configured: wanted, held: [] };
  const domain = entry && (await readDomainOf(entry));
  const configured = domain ? await keyDisks(disksOfDomain(domain.vm), node) : entry ? claimed : [];
  // A stop leaves the attribute as it is.
  const held: KeyedDisk[] = claims
    .filter((claim) => claim.is_held && parseNodeState(published.get(claim.node))?.role !== 'stopped')
    .flatMap(({ disks }) => disks);
  return { ...rank, configured, held };
}

/** attrd_updater fails for a missing attribute. Another failure must not pass for that. */
async function query(key: AttributeKey, resource: string): Promise<ReadonlyMap<string, string>> {
  try {
    const output = await tool('attrd_updater', [
      '-n',
      attributeName(key, resource),
      '-A',
      '-Q',
      '--output-as=xml',
    ]);
    return readAttributes(parseCib(output, 'attrd_updater'));
  } catch (error) {
    if (!(error instanceof NoAttributeError)) throw error;
    return new Map();
  }
}
