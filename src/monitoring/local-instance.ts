// Reads the instances on this node from their supervisors.
import { readdir } from 'node:fs/promises';
import * as v from 'valibot';
import { monotonic } from '../common/clock.js';
import { messageOf, systemCodeOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import { isValidResourceName, pathsOf, runRoot, type Environment } from '../common/paths.js';
import type { CodedProblem } from '../common/reason-code.js';
import { engineStatus, type EngineStatus } from '../engine/messages.js';
import { pendingChanges } from '../state/pending-changes.js';
import { readSettingsRecord } from '../state/settings-record.js';
import { readSyncRecord, type SyncRecord } from '../state/sync-record.js';
import { supervisorStatus } from '../supervisor/client/client.js';
import type { StatusReply } from '../supervisor/client/status-reply.js';
import { statusAttributeValue } from '../supervisor/model/status-attribute.js';
import { conditionOf, datedCondition } from '../supervisor/model/condition.js';
import type { InstanceReport } from './assess.js';

/** The supervisor's reply and the records in the run directory, as `kemari status --json` prints them. */
export interface InstanceStatus extends Partial<Omit<StatusReply, 'phase' | 'failure'>> {
  /** `none`: the supervisor did not answer. */
  readonly phase?: StatusReply['phase'] | 'none';
  readonly failure?: { readonly message: string } | null;
  /** Present if the caller may not ask the supervisor. Nothing is known about the instance then. */
  readonly denied?: true;
  readonly sync_endpoint?: SyncRecord | null;
  readonly pending_changes?: readonly string[];
  readonly rejected_parameters?: Readonly<Record<string, string>>;
}

export interface LocalInstance {
  readonly details: InstanceStatus;
  readonly engine: EngineStatus | undefined;
  /** The monotonic time of the reply. */
  readonly read_at_ms: number;
  readonly report: InstanceReport | undefined;
}

const lenient = <Schema extends v.GenericSchema>(schema: Schema) => v.fallback(v.optional(schema), undefined);

/** A part that does not parse must not hide the rest of the reply. */
const reply = v.object({ engine: lenient(engineStatus), condition: lenient(datedCondition) });

/** A replica cannot tell these causes apart. */
function primarySilent(node: string | null): CodedProblem {
  return {
    reason: `${node ?? 'the primary'} does not answer: its engine or QEMU may hang, or the node or the sync link may have failed`,
    cause: { code: 'primary-silent', ...(node !== null && { node }) },
  };
}

/** The resources that have a run directory. */
export async function localResources(env: Environment): Promise<string[]> {
  return (await readdir(runRoot(env)).catch(() => [])).filter(isValidResourceName);
}

/** Never throws. */
export async function readLocalInstance(resource: string, env: Environment): Promise<LocalInstance> {
  try {
    const paths = pathsOf(resource, env);
    const { details } = await supervisorStatus(paths.supervisor_socket, limits.monitor_ms);
    const read_at_ms = monotonic();
    return {
      ...localInstanceOf({
        ...details,
        sync_endpoint: await readSyncRecord(paths),
        pending_changes: await pendingChanges(paths),
        rejected_parameters: (await readSettingsRecord(paths.run_dir))?.rejected ?? {},
      }),
      read_at_ms,
    };
  } catch (error) {
    const details: InstanceStatus =
      error instanceof Error && systemCodeOf(error.cause) === 'EACCES'
        ? { resource, denied: true }
        : { resource, phase: 'none', failure: { message: messageOf(error) } };
    return { ...localInstanceOf(details), read_at_ms: monotonic() };
  }
}

/** Pure. */
export function localInstanceOf(details: InstanceStatus): Omit<LocalInstance, 'read_at_ms'> {
  const { node, phase = 'none', durable, frozen_since_ms, readiness, pending_changes } = details;
  const { engine, condition } = v.parse(reply, details);
  if (node === undefined) return { details, engine, report: undefined };
  if (!engine) {
    const status =
      phase === 'lost' || phase === 'failed' ? 'lost' : phase === 'running' ? 'unresponsive' : phase;
    return { details, engine, report: { node, status, condition: undefined, pending_changes } };
  }
  const sync = durable?.sync === 'outdated' ? 'outdated' : 'none';
  const status =
    statusAttributeValue({
      phase: 'running',
      engine,
      sync,
      readiness,
      frozen_since: frozen_since_ms ?? undefined,
    }) ?? phase;
  // The attributes of a failed primary remain until the cluster notices the failure. The replica notices it first.
  const isCutOff = !engine.peer.connected || engine.peer.silent;
  const replica_problem = isCutOff ? primarySilent(engine.peer.node) : undefined;
  const derived = conditionOf({ engine, replica_problem });
  return {
    details,
    engine,
    report: {
      node,
      status,
      condition: condition ?? (derived && { ...derived, since_ms: null }),
      pending_changes,
    },
  };
}
