// Reads the case files of the cluster model, and turns each row into the evidence that a supervisor would collect.
// native/tests/cluster_model/observation.rs writes the rows.
import { readFileSync } from 'node:fs';
import { runsGuest, type EngineState } from '../../src/engine/messages.js';
import { isComplete } from '../../src/fencing/decide.js';
import type { EngineEvidence, Evidence, PeerEvidence } from '../../src/fencing/evidence.js';
import type { OutdateTokens } from '../../src/fencing/outdate-token.js';
import type { PromotionEvidence } from '../../src/fencing/promotion/decide-promotion.js';
import type { NodeView, RecordedRole } from '../../src/pacemaker/cluster-view.js';
import { RESTORE_IN_PROGRESS, type FencingConstraint } from '../../src/pacemaker/fencing-constraint.js';
import { parseNodeState } from '../../src/state/attribute.js';
import type { CandidateDisk } from '../../src/config/candidate.js';
import type { ReplicationState } from '../../src/state/durable-state.js';
import { rivalsOf } from '../../src/supervisor/boot/decide-first-start.js';
import { persistentState } from '../fixtures/evidence.js';
import { cluster, engine, fenced, frozen, online, unclear, unconfirmed } from './evidence.js';

export interface Case {
  readonly row: string;
  /** The value in a column, or undefined for `-`. */
  readonly get: (column: string) => string | undefined;
}

export function readCases(name: string): Case[] {
  const text = readFileSync(new URL(`../contract/fencing/${name}`, import.meta.url), 'utf8');
  const [header = '', ...rows] = text.trimEnd().split('\n');
  const columns = header.split(' ');
  return rows.map((row) => {
    const values = row.split(' ').map((value) => (value === '-' ? undefined : value));
    return { row, get: (column) => values[columns.indexOf(column)] };
  });
}

const partsOf = (value: string | undefined): string[] => value?.split(':') ?? [];

/** `new` names the engine that runs on the node now, and `old` an earlier one. */
const engineId = (node: string, age = 'new') => (age === 'restore' ? RESTORE_IN_PROGRESS : `${node}-${age}`);

function engineOf({ get }: Case): EngineEvidence | undefined {
  const [name, generation, swap] = partsOf(get('engine'));
  if (name === 'dead') return undefined;
  const state = name as EngineState;
  return engine({
    engine_id: engineId('me'),
    role: runsGuest(state) ? 'primary' : 'secondary',
    state,
    generation: Number(generation),
    connected: get('link') === 'up',
    role_reversal: swap !== undefined,
  });
}

function nodeView(role = 'unpromoted'): NodeView {
  const offline = new Map(Object.entries({ fenced, unconfirmed, unclear }));
  return offline.get(role) ?? { ...online, role: role === 'pending' ? 'unclear' : (role as RecordedRole) };
}

function constraintOf({ get }: Case): FencingConstraint | undefined {
  const [owner, generation, age] = partsOf(get('constraint'));
  return owner === undefined
    ? undefined
    : { owner, generation: Number(generation), engine_id: engineId(owner, age) };
}

function published(role: string, generation: number, state_lost: boolean): PeerEvidence {
  return { runs: role === 'primary', has_copy: role === 'replica', generation, state_lost };
}

/** The evidence that both kinds of case share. A node without a record of its peer has left the cluster. */
function evidenceOf(
  one: Case,
  own: Omit<Evidence['durable'], 'outdated_through' | 'writable'>,
  peer: PeerEvidence | undefined,
): Evidence {
  const { get } = one;
  const local = engineOf(one);
  const quorate = get('peer_role') !== undefined;
  const nodes = new Map([
    ['me', nodeView(get('own_role'))],
    ['peer', nodeView(get('peer_role'))],
  ]);
  const role = runsGuest(local?.state) ? 'primary' : local && isComplete(local) ? 'replica' : 'secondary';
  const others = new Map([['me', published(role, own.generation, own.state_lost === true)]]);
  if (peer) others.set('peer', peer);
  return frozen({
    me: 'me',
    peers: ['peer'],
    holder: 'peer',
    engine: local,
    durable: { ...own, outdated_through: Number(get('outdated') ?? 0), writable: true },
    quorate,
    cluster: quorate ? cluster({ dc: 'me', constraint: constraintOf(one), nodes }) : undefined,
    others: quorate ? others : new Map(),
    outdate_notice: get('link') === 'notice' ? local?.generation : undefined,
    boot_elsewhere: get('boot') === 'elsewhere',
  });
}

/** The evidence in a row of steps.txt. */
export function stepEvidence(one: Case): Evidence {
  const { get } = one;
  const tokens = (
    ...entries: (readonly [node: string, column: string, requester: string])[]
  ): OutdateTokens =>
    new Map(
      entries.flatMap(([node, column, requester]) => {
        const [through, age] = partsOf(get(column));
        const token = { through: Number(through), engine_id: engineId(requester, age) };
        return through === undefined ? [] : [[node, token] as const];
      }),
    );
  const [generation, lost] = partsOf(get('generation'));
  const [role, peerGeneration, peerLost] = partsOf(get('peer_state'));
  const own = { generation: Number(generation), owner: null, state_lost: lost !== undefined };
  const peer =
    role === undefined ? undefined : published(role, Number(peerGeneration), peerLost !== undefined);
  return {
    ...evidenceOf(one, own, peer),
    requests: tokens(['me', 'request', 'me'], ['peer', 'peer_request', 'peer']),
    acks: tokens(['me', 'ack', 'peer'], ['peer', 'peer_ack', 'me']),
  };
}

function disk(digest: string, is_blank: boolean): CandidateDisk {
  return {
    path: '/vm1.img',
    bytes: 1,
    modified_ms: null,
    identity: null,
    is_replicated: true,
    is_blank,
    digest,
  };
}

/** The evidence for both stages of a promotion in a row of promotions.txt. */
export function promotionEvidence(one: Case): { node: PromotionEvidence; cluster: Evidence } {
  const { get } = one;
  const [generation, owner = 'peer', sync = 'protected'] = partsOf(get('state'));
  const durable = {
    ...persistentState(Number(generation), owner, sync as ReplicationState),
    outdated_through: Number(get('outdated') ?? 0),
  };
  const [role, ...state] = partsOf(get('peer_state'));
  const peer = parseNodeState(role && `${state.join(':') || '0:-:none'}:${role}`);
  const peer_disks = new Map([['peer', peer]]);
  const evidence = evidenceOf(
    one,
    { generation: durable.generation, owner, state_lost: sync === 'unknown' },
    peer && published(peer.role, peer.generation, peer.sync === 'unknown'),
  );
  if (!evidence.engine) throw new Error(`a promotion needs an engine: ${one.row}`);
  const swap = partsOf(get('engine'))[2];
  // In the model, a node that has data but no state.json has data that the other node lacks.
  const candidates = new Map(
    Object.entries({ me: durable, peer }).map(([node, known]) => [
      node,
      [disk(node, known?.sync !== 'unknown')],
    ]),
  );
  const boot = {
    is_forced: get('boot') === 'forced',
    is_uncompared: false,
    rivals: rivalsOf({ me: 'me', durable, peer_disks, candidates }),
    inconsistent: new Set<string>(),
  };
  const local = { ...evidence.engine, swap_generation: swap === undefined ? null : Number(swap) };
  const { boot_elsewhere } = evidence;
  const dead_guests = new Map(get('dead_guest') === undefined ? [] : [['peer', local.generation]]);
  return {
    node: { resource: 'vm1', me: 'me', engine: local, durable, peer_disks, boot, boot_elsewhere },
    cluster: { ...evidence, promoting: true, dead_guests },
  };
}
