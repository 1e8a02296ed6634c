// The result of `kemari backup --all` for one VM, as `--json` prints it.
import { join } from 'node:path';
import type { Outcome } from '../disks/backup-job/job.js';
import type { Rotated } from '../disks/backup-job/rotate.js';
import type { Manifest } from '../disks/manifest.js';
import { clusterStatus } from '../pacemaker/tools.js';
import { primaryNode } from './guest/local-guest.js';
import { noGuestMessage } from './if-primary.js';

type Details =
  | {
      readonly result: 'backed-up';
      readonly backup: Manifest & { readonly directory: string };
      readonly deleted: readonly string[];
    }
  | { readonly result: 'elsewhere'; readonly node: string }
  | { readonly result: 'disabled' | 'no-disks' }
  | { readonly result: 'failed'; readonly error: string };

export type VmResult = Details & { readonly resource: string };

interface Place {
  readonly node: string;
  readonly directory: string;
}

/** @param outcome is undefined for a disabled VM */
export async function resultOf(
  resource: string,
  outcome: Outcome<Rotated | 'no-disks'> | undefined,
  place: Place,
): Promise<VmResult> {
  switch (outcome?.kind) {
    case undefined:
      return { resource, result: 'disabled' };
    case 'failed':
      return { resource, result: 'failed', error: outcome.error };
    case 'elsewhere':
      return { resource, result: 'elsewhere', node: outcome.node };
    case 'unfinished':
      if (await wasDisabledMeanwhile(resource)) return { resource, result: 'disabled' };
      return { resource, result: 'failed', error: await explain(resource, outcome.reason, place) };
    case 'done': {
      if (outcome.result === 'no-disks') return { resource, result: 'no-disks' };
      const { directory, manifest, deleted } = outcome.result;
      return { resource, result: 'backed-up', backup: { directory, ...manifest }, deleted };
    }
  }
}

/** A deleted VM counts as disabled. */
function wasDisabledMeanwhile(resource: string): Promise<boolean> {
  return clusterStatus().then(
    ({ vms }) => vms.every(({ id, disabled }) => id !== resource || disabled),
    () => false,
  );
}

async function explain(resource: string, reason: 'locked' | 'busy' | 'idle', place: Place): Promise<string> {
  if (reason === 'locked')
    return `another backup job has locked ${join(place.directory, resource)}: let it finish, and repeat the command`;
  const primary = await primaryNode(resource);
  if (primary === undefined) return noGuestMessage(resource);
  if (primary === place.node)
    return `the guest does not answer on this node: see kemari status ${resource}, and repeat the command`;
  return reason === 'busy'
    ? `stopped waiting for the backup job on ${primary}: check whether that job hangs`
    : `the guest runs on ${primary}, but no job has backed it up there: run this command on all nodes at the same time`;
}
