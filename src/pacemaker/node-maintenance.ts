// An agent cannot refuse a demote. It can only keep Pacemaker from the stop that follows, by putting its node in maintenance.
// That also keeps the guest's storage running, and leaves all other nodes managed.
//
// Kemari uses the transient node attribute. It overrides the permanent one, which therefore stays the administrator's alone.
// It outlasts a push and the election of a DC, and it ends when the node leaves. (`unpack_transient_attributes`,
// `attrd_cib_replaced_cb` and `peer_update_callback` in Pacemaker 2.1.5; 3.0.0 does the same.)
//
// All VMs of a node share that attribute with the administrator. One file records the lease of each VM, and the value that
// Kemari has replaced. The last VM restores that value, unless the administrator has set another one meanwhile.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { rename, rm, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { execa } from 'execa';
import * as v from 'valibot';
import { monotonic } from '../common/clock.js';
import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { ResourcePaths } from '../common/paths.js';
import { isYes } from './cib.js';
import { deleteAttribute, requireAttribute, setAttribute, tool } from './tools.js';

const ATTRIBUTE = 'maintenance';
/** The rarest spelling of true. attrd ignores an update that differs from the current value only in case. */
const OWN_VALUE = 'y';

const maintenanceRecord = v.object({
  /** The monotonic time at which the lease of each resource expires. */
  leases: v.array(v.object({ resource: v.string(), until: v.number() })),
  /** Missing while the maintenance is the administrator's. Null if the node had no value. */
  replaced: v.optional(v.nullable(v.string())),
});
type MaintenanceRecord = v.InferOutput<typeof maintenanceRecord>;

type Holder = Pick<ResourcePaths, 'resource' | 'run_dir'>;

const recordOf = ({ run_dir }: Holder): string => `${dirname(run_dir)}/.maintenance`;

function readRecord(holder: Holder): MaintenanceRecord {
  try {
    return v.parse(maintenanceRecord, JSON.parse(readFileSync(recordOf(holder), 'utf8')));
  } catch {
    return { leases: [] };
  }
}

async function writeRecord(holder: Holder, record: MaintenanceRecord): Promise<void> {
  const file = recordOf(holder);
  await writeFile(`${file}.new`, JSON.stringify(record), { mode: 0o600 });
  await rename(`${file}.new`, file);
}

/** The lock ends with this process, and also if this process hangs. */
async function withRecord(holder: Holder, use: (record: MaintenanceRecord) => Promise<void>): Promise<void> {
  const file = `${recordOf(holder)}.lock`;
  const limit_s = String(limits.cluster_tool_max_ms / 1000);
  const lock = execa('flock', [file, 'timeout', limit_s, 'cat'], {
    reject: false,
    buffer: false,
    timeout: limits.cluster_tool_max_ms,
  });
  try {
    lock.stdin.write('\n');
    const isLocked = await Promise.race([once(lock.stdout, 'data').then(() => true), lock.then(() => false)]);
    if (!isLocked) throw new AgentError('unavailable', `failed to lock ${file}`);
    await use(readRecord(holder));
  } finally {
    lock.stdin.end();
  }
}

function withoutLease(record: MaintenanceRecord, { resource }: Holder): MaintenanceRecord {
  return { ...record, leases: record.leases.filter((lease) => lease.resource !== resource) };
}

function withLease(record: MaintenanceRecord, holder: Holder): MaintenanceRecord {
  const lease = { resource: holder.resource, until: monotonic() + limits.maintenance_lease_ms };
  return { ...record, leases: [...withoutLease(record, holder).leases, lease] };
}

/** The state of this VM's lease. Returns undefined if it has none. */
export function maintenanceLease(holder: Holder): 'active' | 'expired' | undefined {
  const lease = readRecord(holder).leases.find(({ resource }) => resource === holder.resource);
  return lease && (lease.until > monotonic() ? 'active' : 'expired');
}

/** Takes or renews the lease, and puts the node in maintenance unless it is already. @throws if a step fails */
export function holdMaintenance(holder: Holder, node: string): Promise<void> {
  return withRecord(holder, async (record) => {
    const value = await requireAttribute(ATTRIBUTE, node);
    const held = withLease(record, holder);
    await writeRecord(holder, isYes(value) ? held : { ...held, replaced: value ?? null });
    if (!isYes(value)) await setAttribute(ATTRIBUTE, node, OWN_VALUE);
  });
}

/** Ends the lease, and the maintenance with the last one. @throws if a step fails; the lease then remains */
export function releaseMaintenance(holder: Holder, node: string): Promise<void> {
  return withRecord(holder, async (record) => {
    const rest = withoutLease(record, holder);
    if (rest.leases.some(({ until }) => until > monotonic())) return writeRecord(holder, rest);
    const { replaced } = record;
    if (replaced !== undefined && (await requireAttribute(ATTRIBUTE, node)) === OWN_VALUE) {
      await (replaced === null ? deleteAttribute(ATTRIBUTE, node) : setAttribute(ATTRIBUTE, node, replaced));
      // Without a lease, `kemari await-replicas` would take the value in the CIB for the administrator's.
      await awaitMaintenance(node, false);
    }
    await rm(recordOf(holder), { force: true });
  });
}

/** The text of a CIB in which only the administrator's maintenance remains. Kemari's must not delay a failover. Pure. */
export function withoutOwnMaintenance(cib: string): string {
  const isOwn = (pair: string): boolean =>
    pair.includes(` name="${ATTRIBUTE}"`) && pair.includes(` value="${OWN_VALUE}"`);
  return cib.replace(/<status>.*/s, (status) =>
    status.replace(/<nvpair [^>]*\/>/g, (pair) => (isOwn(pair) ? '' : pair)),
  );
}

/**
 * Waits a short time until the CIB shows the wanted state. attrd writes nothing while it elects a new writer. Never throws.
 * @returns whether the CIB shows it
 */
export async function awaitMaintenance(node: string, isWanted: boolean): Promise<boolean> {
  const query = ['--query', '--quiet', '--lifetime', 'reboot', '--node', node, '--name', ATTRIBUTE];
  const deadline = monotonic() + limits.cluster_tool_ms;
  for (;;) {
    const value = await tool('crm_attribute', [...query, '--default', 'false']).catch(() => undefined);
    if (value !== undefined && isYes(value.trim()) === isWanted) return true;
    if (monotonic() >= deadline) return false;
    await sleep(limits.report_poll_ms);
  }
}
