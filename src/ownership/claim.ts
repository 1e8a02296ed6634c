// A disk claim lists the disks of one VM on one node. It is a private node attribute, and disk-claim.json stores it.
//
// An image lock cannot serve as the claim: it is free during a failover, and a network source has none. A pushed configuration
// would delete a claim in the CIB.
//
// A node publishes its claim before a cold boot, waits until it reads that claim back, and then reads those of the other VMs.
// All nodes apply attribute updates in the same order, so two racing VMs cannot both miss the other.
import * as v from 'valibot';
import { writeDurably } from '../common/durable-file.js';
import { attributeName } from '../common/node-attributes.js';
import type { ResourcePaths } from '../common/paths.js';
import { deletePrivateAttribute, setPrivateAttribute } from '../pacemaker/tools.js';
import { readRecord } from '../state/read-record.js';

const claimedDisk = v.object({
  name: v.string(),
  read_only: v.boolean(),
  keys: v.array(v.string()),
  /** When this node last got the guest or its replica with this disk, in Unix milliseconds. */
  used_ms: v.optional(v.number()),
});
export type ClaimedDisk = v.InferOutput<typeof claimedDisk>;

const diskClaim = v.object({
  disks: v.array(claimedDisk),
  /** The node boots the guest, runs it, or could resume it. */
  is_held: v.optional(v.boolean(), false),
});
export type DiskClaim = v.InferOutput<typeof diskClaim>;

/** The `used_ms` of a guest that has run only under release 0.5.0 or earlier. */
export const USED_BEFORE_CLAIMS = 0;

export function parseClaim(text: string): DiskClaim | undefined {
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), diskClaim), text);
  return parsed.success ? parsed.output : undefined;
}

const claimFile = ({ state_dir }: ResourcePaths): string => `${state_dir}/disk-claim.json`;

export function readStoredClaim(paths: ResourcePaths): Promise<DiskClaim | undefined> {
  return readRecord(claimFile(paths), diskClaim);
}

export function storeClaim(paths: ResourcePaths, disks: readonly ClaimedDisk[]): Promise<void> {
  return writeDurably(claimFile(paths), `${JSON.stringify({ disks })}\n`, 0o600);
}

/** For a node without an instance. @throws AgentError if the update fails */
export async function publishStoredClaim(paths: ResourcePaths, node: string): Promise<void> {
  const [name, claim] = [attributeName('disk_claim', paths.resource), await readStoredClaim(paths)];
  await (claim ? setPrivateAttribute(name, node, JSON.stringify(claim)) : deletePrivateAttribute(name, node));
}
