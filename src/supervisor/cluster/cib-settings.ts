// Restores what the agent has added to the CIB's configuration. A push from configuration management deletes all of it.
import { monotonic } from '../../common/clock.js';
import type { Element } from '../../common/xml.js';
import { configurationTime } from '../../pacemaker/configuration-time.js';
import { parseConstraint } from '../../pacemaker/fencing-constraint.js';
import { canOutweighSoleCopy, hasPromotedConstraint } from '../../pacemaker/hazards.js';
import { completeSettings } from '../../pacemaker/production-settings.js';
import { readResourceSettings } from '../../pacemaker/resource-settings.js';
import { vmResources } from '../../pacemaker/resources.js';
import { lacksReservation, reservationUpdate } from '../../pacemaker/sync-ports.js';
import { modifyCib } from '../../pacemaker/tools.js';
import { placeConstraint } from '../../pacemaker/update-constraint.js';
import { updateUtilization } from '../../pacemaker/update-utilization.js';
import { missingUtilization } from '../../pacemaker/utilization.js';
import { readSpec } from '../../state/launch.js';
import { readSyncRecord } from '../../state/sync-record.js';
import { isSoleCopy } from '../model/score-attribute.js';
import type { SupervisorParts } from './parts.js';

/** The versions of the configuration that have no room for the missing utilization. The scheduler sees each only once. */
const overflowing = new WeakSet<object>();

/** Notices a change of the configuration without starting a process. The periodic check does not depend on it. */
export async function watchCibFile({ store }: SupervisorParts): Promise<void> {
  const mtime_ms = await configurationTime();
  if (mtime_ms !== undefined && mtime_ms !== store.model.cib_change?.mtime_ms)
    store.update({ cib_change: { at: monotonic(), mtime_ms } });
}

/**
 * Adds missing settings. Notes the clone's ID, and whether a constraint could outweigh the usual score of the guest's
 * only copy.
 */
export async function checkCibSettings(parts: SupervisorParts, cib: Element): Promise<void> {
  const { launch, store, log } = parts;
  const vm = readResourceSettings(cib, launch.resource);
  if (!vm || !canOutweighSoleCopy(cib, vm)) store.update({ top_score_need: 'none' });
  else store.update({ top_score_need: hasPromotedConstraint(cib, vm) ? 'urgent' : 'precaution' });
  if (vm?.clone === undefined) return;
  store.update({ clone: vm.clone });
  const restoreSettings = async () => {
    if (await completeSettings(cib, vm.id)) log.info('updated the production settings in the CIB');
  };
  // An update fails if another node has just made it. That must not hold up the other updates.
  const results = await Promise.allSettled([
    restoreSettings(),
    restoreConstraint(parts, cib, vm.clone),
    restorePrimitive(parts, cib),
  ]);
  for (const result of results) if (result.status === 'rejected') throw result.reason;
}

/** Creates the same fencing constraint again. It makes no new claim, so it needs no proof. */
async function restoreConstraint(
  { launch, store, log }: SupervisorParts,
  cib: Element,
  clone: string,
): Promise<void> {
  const { observation, own_constraint } = store.model;
  const { state, engine_id } = observation?.engine ?? {};
  if (!isSoleCopy(state)) return;
  const found = parseConstraint(launch.resource, cib);
  if (found !== undefined)
    store.update({ own_constraint: found && found.engine_id === engine_id ? found : undefined });
  // A frozen primary creates its constraint in a fencing step.
  else if (own_constraint && state !== 'frozen') {
    await placeConstraint(launch.resource, clone, own_constraint);
    log.info('restored the fencing constraint');
  }
}

/** Restores the port reservation and the utilization from the running instance. */
async function restorePrimitive({ launch, paths, store, log }: SupervisorParts, cib: Element): Promise<void> {
  const vm = vmResources(cib).find(({ id }) => id === launch.resource);
  if (!vm) return;
  const port = (await readSyncRecord(paths))?.default_port;
  if (port !== undefined && lacksReservation(cib, vm)) await modifyCib(reservationUpdate(cib, vm, port));
  const missing = missingUtilization(vm, (await readSpec(paths)).machine);
  const { cib_change } = store.model;
  if (missing.length === 0 || (cib_change && overflowing.has(cib_change))) return;
  const overflow = await updateUtilization(vm.id, missing);
  if (!overflow) return;
  log.warn({ trouble: overflow.message }, 'did not restore the utilization');
  if (cib_change) overflowing.add(cib_change);
}
