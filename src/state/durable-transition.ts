import type { EngineRole, EngineState } from '../engine/messages.js';
import type { DurableState } from './durable-state.js';

export interface EngineView {
  readonly role: EngineRole;
  readonly state: EngineState;
  readonly generation: number;
}

/**
 * Returns the state to persist for an engine state. `peer` is the current or last connected node. Pure.
 *
 * `solo` permits a cold boot without the peer, so a running guest gets it only while the engine is solo. From
 * `syncing` on, the peer may hold a complete replica whose ack was lost. A cold boot must then wait for the peer's
 * state.
 *
 * The generation decreases only if a running guest never started it. That happens when a supervisor dies on the way
 * to solo and the link recovers. The replica would otherwise be promoted into the same number, and the two histories
 * could not be ordered. Any other engine behind state.json has an unfinished promotion, and its replica stays valid.
 */
export function durableAfter(
  durable: DurableState,
  engine: EngineView,
  me: string,
  peer: string | null,
): DurableState {
  const generation = Math.max(durable.generation, engine.generation);
  switch (engine.state) {
    case 'solo':
      if (engine.generation < durable.generation) return durable;
      return { ...durable, generation, owner: me, role: 'primary', sync: 'solo' };
    case 'syncing':
    case 'protected':
    case 'frozen':
      return { ...durable, generation: engine.generation, owner: me, role: 'primary', sync: 'protected' };
    case 'ended':
      return { ...durable, role: 'secondary', sync: 'clean' };
    case 'parked':
      return { ...durable, role: 'secondary', sync: 'solo' };
    case 'in-sync':
    case 'handed-over':
      // The replica was marked outdated after this engine status was read.
      if (engine.generation <= durable.outdated_through) return durable;
      return { ...durable, generation, owner: peer, role: 'secondary', sync: 'protected' };
    case 'receiving':
      // The peer runs the guest, so a cold boot from this node would use stale data.
      return { ...durable, role: 'secondary', sync: isNew(durable) ? 'none' : 'outdated' };
    case 'empty':
      return { ...durable, role: 'secondary' };
  }
}

/** Whether a primary of a later generation than the journal's old primary has connected. It has written to the disks. */
export function isJournalSuperseded(replaced: number, { state, generation }: EngineView): boolean {
  return (state === 'receiving' || state === 'in-sync') && generation > replaced;
}

/** Whether this node has no record of any generation. */
export function isNew({ sync }: Pick<DurableState, 'sync'>): boolean {
  return sync === 'none' || sync === 'unknown';
}

/** Whether the node's disks count at a first start. An invalidated node names the source of its resync as the owner. */
export function hasCandidate({ generation, owner }: Pick<DurableState, 'generation' | 'owner'>): boolean {
  return generation === 0 && owner === null;
}

/**
 * Returns the state to persist before stopping the engine. The engine's outdate notice lets the primary run
 * unprotected, so state.json must record "outdated" first (I2). Pure.
 * @param engine undefined if the engine does not respond
 */
export function durableAtStop(durable: DurableState, engine: EngineView | undefined): DurableState {
  const outdated: DurableState = { ...durable, role: 'secondary', sync: 'outdated' };
  const clean: DurableState = { ...durable, role: 'secondary', sync: 'clean' };
  switch (engine?.state) {
    case 'in-sync':
    case 'handed-over':
      return outdated;
    case 'receiving':
      return isNew(durable) ? durable : outdated;
    case 'solo':
    case 'parked':
    case 'ended':
      return clean;
    case 'syncing':
    case 'protected':
    case 'frozen':
      // Stopped without a demote: the other node's replica may be promoted.
      return { ...durable, sync: 'protected' };
    case 'empty':
      return durable;
    case undefined:
      return durable.role === 'secondary' && durable.sync === 'protected' ? outdated : durable;
  }
}
