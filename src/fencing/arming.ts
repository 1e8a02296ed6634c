// How the two nodes of a pair agree to use a witness, and to stop using it. Each step follows from the peer's attributes.
//
//   primary:    offered ──(the secondary is bound)──► armed ──► retired ──(consent)──► released
//   secondary:  bound ────(the primary is armed)────► armed ──► retired ──(consent)──► released
//
// An `armed` node may start the next generation with the witness's grant alone. A `bound`, `armed` or `retired` node
// needs the grant in addition to any other proof, because its peer may have used it. A node arms only after its peer is
// bound. It is released only after its peer has given up the ticket without using it.
//
// The grant replaces the wait for the fencing, not the fencing. Quorum cannot serve as that proof: it can pass from one node to
// the other, so each can have it for a moment.
import type { EngineStatus } from '../engine/messages.js';
import type { Arming } from '../state/arming-record.js';
import type { NodeState } from '../state/attribute.js';
import type { ArmingState } from '../state/witness-attribute.js';

export type PairEngine = Pick<EngineStatus, 'engine_id' | 'state' | 'generation' | 'peer'>;

export interface ArmingEvidence {
  /** This node's last ticket. */
  readonly own: Omit<Arming, 'endpoint' | 'secret' | 'contact'> | undefined;
  /** Undefined if the engine is dead. */
  readonly engine: PairEngine | undefined;
  /** The generation in state.json. */
  readonly generation: number;
  /** The witness or the configuration no longer supports the ticket. */
  readonly has_trouble: boolean;
  readonly witness_hears_peer: boolean;
  /** The peer's witness attribute and its node state attribute. Both may be late. */
  readonly theirs: ArmingState | undefined;
  readonly peer_state: NodeState | undefined;
}

export type ArmingStep =
  | { readonly kind: 'nothing' }
  | { readonly kind: 'offer'; readonly peer: string }
  | { readonly kind: 'bind'; readonly peer: string; readonly offer: ArmingState }
  | { readonly kind: 'advance'; readonly stage: 'armed' | 'retired' | 'released' }
  /** This node may have used the ticket, so it must not publish its consent. */
  | { readonly kind: 'forget' };

const NOTHING: ArmingStep = { kind: 'nothing' };
const advance = (stage: 'armed' | 'retired' | 'released'): ArmingStep => ({ kind: 'advance', stage });

/** Whether the node needs the grant to start a generation. */
export function isBound(arming: Pick<ArmingState, 'stage'> | undefined): boolean {
  return arming?.stage === 'bound' || arming?.stage === 'armed' || arming?.stage === 'retired';
}

/** The connected node with which this engine forms a protected pair. */
export function partnerOf(engine: PairEngine | undefined): string | undefined {
  const isPaired = engine?.state === 'protected' || engine?.state === 'in-sync';
  return isPaired && engine.peer.connected && !engine.peer.silent
    ? (engine.peer.node ?? undefined)
    : undefined;
}

/** Whether the engine still has the guest or the replica for which the ticket was issued. */
export function holdsCopy(own: Pick<Arming, 'side' | 'generation'>, engine: PairEngine | undefined): boolean {
  const states = own.side === 'primary' ? ['protected', 'frozen'] : ['in-sync'];
  return engine?.generation === own.generation && states.includes(engine.state);
}

/** Selects this node's next step. The caller serializes it with every use of a grant. Pure. */
export function decideArming(evidence: ArmingEvidence): ArmingStep {
  const { own, engine, theirs } = evidence;
  if (!own || own.stage === 'released') return decideNewTicket(evidence);
  if (!engine || !holdsCopy(own, engine)) {
    const isUnused = Math.max(evidence.generation, engine?.generation ?? 0) <= own.generation;
    return isUnused ? advance('released') : { kind: 'forget' };
  }
  // A new connection may have built a replica on a node that is not bound.
  const mustStop = evidence.has_trouble || engine.peer.connections !== own.connections;
  const peerStage = theirs?.ticket === own.ticket ? theirs.stage : undefined;
  if (own.stage === 'offered') {
    if (mustStop || peerStage === 'retired' || peerStage === 'released') return advance('released');
    const isReady = peerStage === 'bound' && evidence.witness_hears_peer;
    return isReady && showsCopy(evidence, 'replica', own.generation) ? advance('armed') : NOTHING;
  }
  if (hasNoPeerCopy(evidence, own, engine)) return advance('released');
  // An interrupted promotion has left a later generation in state.json. The peer must not start the same one.
  if (evidence.generation > own.generation) return NOTHING;
  const hasGivenUp =
    theirs?.generation === own.generation &&
    (peerStage === undefined || peerStage === 'retired' || peerStage === 'released');
  if (hasGivenUp) return advance('released');
  if (own.stage !== 'retired' && mustStop) return advance('retired');
  return own.stage === 'bound' && peerStage === 'armed' ? advance('armed') : NOTHING;
}

function decideNewTicket(evidence: ArmingEvidence): ArmingStep {
  const { own, engine, theirs } = evidence;
  const peer = partnerOf(engine);
  if (!engine || peer === undefined) return NOTHING;
  if (engine.state === 'protected') return { kind: 'offer', peer };
  const isOffer =
    theirs?.stage === 'offered' &&
    theirs.peer_engine_id === engine.engine_id &&
    theirs.ticket !== own?.ticket;
  return isOffer &&
    theirs.generation === engine.generation &&
    showsCopy(evidence, 'primary', engine.generation)
    ? { kind: 'bind', peer, offer: theirs }
    : NOTHING;
}

/** Once a node has seen this value, any other value of the peer's node state attribute is a later one. */
function showsCopy({ peer_state }: ArmingEvidence, role: NodeState['role'], generation: number): boolean {
  return peer_state?.role === role && peer_state.generation === generation;
}

/** Whether the peer has lost its copy without having started a later generation. */
function hasNoPeerCopy(
  { peer_state }: ArmingEvidence,
  own: NonNullable<ArmingEvidence['own']>,
  engine: PairEngine,
): boolean {
  const hasNoCopy =
    peer_state?.generation === own.generation &&
    (peer_state.role === 'secondary' || peer_state.role === 'stopped');
  // A node that has used the grant refuses this generation.
  const isReplaced =
    engine.state === 'protected' && engine.peer.connected && engine.peer.engine_id !== own.peer_engine_id;
  return hasNoCopy || isReplaced;
}
