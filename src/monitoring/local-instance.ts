// Reads the instances on this node from their supervisors.
import { readdir } from 'node:fs/promises';
import * as v from 'valibot';
import { monotonic } from '../common/clock.js';
import { messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { Message } from '../common/message.js';
import { isValidResourceName, pathsOf, runRoot, type Environment } from '../common/paths.js';
import { engineStatus, type EngineStatus } from '../engine/messages.js';
import { pendingChanges } from '../state/pending-changes.js';
import { readSettingsRecord } from '../state/settings-record.js';
import { readSyncRecord } from '../state/sync-record.js';
import { supervisorStatus } from '../supervisor/client/client.js';
import { statusAttributeValue } from '../supervisor/cluster/status-attribute.js';
import { conditionOf, datedCondition } from '../supervisor/health/condition.js';
import type { InstanceReport } from './assess.js';

export interface LocalInstance {
  /** The supervisor's reply, as `kemari status --json` prints it. Its phase is `none` if the supervisor did not answer. */
  readonly details: Message;
  readonly engine: EngineStatus | undefined;
  /** The monotonic time of the reply. */
  readonly read_at_ms: number;
  readonly report: InstanceReport | undefined;
}

const lenient = <Schema extends v.GenericSchema>(schema: Schema) => v.fallback(v.optional(schema), undefined);

/** A supervisor of release 0.1.0 reports no condition. */
const reply = v.object({
  node: lenient(v.string()),
  phase: v.string(),
  engine: lenient(engineStatus),
  condition: lenient(datedCondition),
  durable: lenient(v.object({ sync: v.string() })),
  frozen_since_ms: lenient(v.number()),
});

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
    const details = { resource, phase: 'none', failure: { message: messageOf(error) } };
    return { ...localInstanceOf(details), read_at_ms: monotonic() };
  }
}

/** Pure. */
export function localInstanceOf(details: Message): Omit<LocalInstance, 'read_at_ms'> {
  const { node, phase, engine, condition, durable, frozen_since_ms } = v.parse(reply, details);
  if (node === undefined) return { details, engine, report: undefined };
  if (!engine) {
    const status =
      phase === 'lost' || phase === 'failed' ? 'lost' : phase === 'running' ? 'unresponsive' : phase;
    return { details, engine, report: { node, status, condition: undefined } };
  }
  const sync = durable?.sync === 'outdated' ? 'outdated' : 'none';
  const status =
    statusAttributeValue({ phase: 'running', engine, sync, frozen_since: frozen_since_ms }) ?? phase;
  // The attributes of a failed primary remain until the cluster notices the failure. The replica notices it first.
  const isCutOff = !engine.peer.connected || engine.peer.silent;
  const derived = conditionOf({ engine, replica_problem: isCutOff ? 'the sync link is down' : undefined });
  return {
    details,
    engine,
    report: { node, status, condition: condition ?? (derived && { ...derived, since_ms: null }) },
  };
}
