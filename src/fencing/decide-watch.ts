import type { EngineEvidence } from './evidence.js';

/** The part of the cluster state to poll. Each poll spawns three or four processes, so it is kept minimal. */
export type Watch = 'nothing' | 'asks' | 'quorum' | 'everything';

export interface WatchEvidence {
  /** Undefined if the engine is dead. */
  readonly engine: Pick<EngineEvidence, 'state' | 'connected' | 'silent'> | undefined;
  /** The secondary sent an outdate notice and disconnected. */
  readonly has_left: boolean;
  /** A check for a stale fencing constraint is due. */
  readonly untidy: boolean;
}

/**
 * A connected, protected pair polls nothing. A node polls if it may get an outdate request or have to fail over.
 * Pure.
 */
export function decideWatch({ engine, has_left, untidy }: WatchEvidence): Watch {
  switch (engine?.state) {
    // The supervisor of a dead engine must still answer outdate requests.
    case undefined:
    case 'empty':
    case 'receiving':
      return untidy ? 'everything' : 'asks';
    case 'in-sync':
    case 'handed-over':
      return engine.connected ? 'nothing' : 'everything';
    case 'frozen':
      if (has_left) return 'quorum';
      return engine.connected && !engine.silent ? 'nothing' : 'everything';
    case 'protected':
      return untidy || engine.silent ? 'everything' : 'nothing';
    case 'solo':
    case 'syncing':
    case 'parked':
    case 'ended':
      return 'nothing';
  }
}
