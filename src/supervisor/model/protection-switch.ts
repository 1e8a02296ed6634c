// The parameter `protect`. To the fencing protocol, protect=false is a sync link that fails and stays down:
//
//   1. The primary creates its constraint and its outdate request, and then closes the link (`fencing/decide.ts`).
//   2. The guest continues with the usual proof (I2). Without one, the engine returns to its replica.
//   3. The engine gets an empty list of peers, so it builds no other replica.
//
// Only the primary's value has an effect. The other nodes need not have the same value, or know the parameter.
import type { EngineState } from '../../engine/messages.js';
import type { Model } from './model.js';

/**
 * Whether the guest is to run without a replica. Pure.
 * @param needsReplica this host has a problem, so the guest may have to move
 */
export function isProtectionOff(
  model: Pick<Model, 'protect' | 'replica_wanted_until' | 'move_wait'>,
  needsReplica: boolean,
  now: number,
): boolean {
  const { protect, replica_wanted_until = -Infinity, move_wait } = model;
  const isLeaving = now < replica_wanted_until || move_wait !== undefined;
  return protect === false && !needsReplica && !isLeaving;
}

/** Whether the engine gets no peers. It keeps them while a replica may exist, because it may have to reconnect. Pure. */
export function withholdsPeers(isOff: boolean, state: EngineState | undefined): boolean {
  return isOff && state !== 'syncing' && state !== 'protected' && state !== 'frozen';
}
