// Builders for fencing evidence. The default is a frozen primary n1 with the secondary n2.
import type { FencingConstraint } from '../../src/pacemaker/fencing-constraint.js';
import type { ClusterView, NodeView } from '../../src/pacemaker/cluster-view.js';
import type { EngineEvidence, Evidence, PeerEvidence } from '../../src/fencing/evidence.js';

export const ENGINE_ID = '0d6c2a54-88c3-4a5e-9e5a-3d1f0c2b7a11';
export const OTHER_ENGINE_ID = '8b0f2c8e-1111-4222-8333-444455556666';
export const GENERATION = 7;

export const online: NodeView = { membership: 'online', maintenance: false, role: 'unpromoted' };
export const fenced: NodeView = { membership: 'fenced', maintenance: false, role: 'unclear' };
export const left: NodeView = { membership: 'left', maintenance: false, role: 'stopped' };
/** Offline, without resource history in the CIB. */
export const unconfirmed: NodeView = { ...fenced, membership: 'unconfirmed' };
export const unclear: NodeView = { membership: 'unclear', maintenance: false, role: 'unclear' };

/** The published state of a node with neither the guest nor a replica. */
export const emptyPeer: PeerEvidence = { runs: false, has_copy: false, generation: GENERATION };

export function constraintOf(owner: string, generation: number, engine_id = ENGINE_ID): FencingConstraint {
  return { owner, generation, engine_id };
}

export function cluster(change: Partial<ClusterView> = {}, peer: NodeView = online): ClusterView {
  return {
    quorate: true,
    dc: 'n1',
    fencing: true,
    non_power_agent: undefined,
    managed: true,
    target: 'vm1-clone',
    constraint: undefined,
    nodes: new Map([
      ['n1', { ...online, role: 'promoted' }],
      ['n2', peer],
    ]),
    ...change,
  };
}

export function engine(change: Partial<EngineEvidence> = {}): EngineEvidence {
  return {
    engine_id: ENGINE_ID,
    role: 'primary',
    state: 'frozen',
    generation: GENERATION,
    connected: false,
    silent: false,
    link_down_ms: 10_000,
    disks_stalled: false,
    role_reversal: false,
    ...change,
  };
}

/** The evidence on the primary n1. */
export function frozen(change: Partial<Evidence> = {}): Evidence {
  return {
    me: 'n1',
    peers: ['n2'],
    holder: 'n2',
    engine: engine(),
    durable: { generation: GENERATION, owner: 'n1', outdated_through: 0, writable: true },
    quorate: true,
    cluster: cluster(),
    requests: new Map(),
    acks: new Map(),
    others: new Map(),
    outdate_notice: undefined,
    allow_unfenced: false,
    boot_elsewhere: false,
    promoting: false,
    ...change,
  };
}

/** The evidence on the secondary n2, which has a complete replica. The primary n1 is fenced. */
export function replica(change: Partial<Evidence> = {}): Evidence {
  return frozen({
    me: 'n2',
    peers: ['n1'],
    holder: undefined,
    engine: engine({ engine_id: OTHER_ENGINE_ID, role: 'secondary', state: 'in-sync' }),
    durable: { generation: GENERATION, owner: 'n1', outdated_through: 0, writable: true },
    cluster: cluster({
      nodes: new Map([
        ['n1', fenced],
        ['n2', online],
      ]),
    }),
    others: new Map(['n1', 'n2'].map((node) => [node, emptyPeer])),
    ...change,
  });
}

export const stopped = { ...online, role: 'stopped' } as const;

/** The primary has claimed this generation. */
export const constraintOfPrimary = (generation = GENERATION + 1, peer = fenced, change = {}) => ({
  cluster: cluster({
    constraint: constraintOf('n1', generation),
    nodes: new Map([
      ['n1', peer],
      ['n2', online],
    ]),
    ...change,
  }),
});

/** Adds an online third node that publishes the given state. */
export const third = (state: PeerEvidence | undefined): Partial<Evidence> => ({
  peers: ['n1', 'n3'],
  cluster: cluster({
    constraint: constraintOf('n1', 9),
    nodes: new Map([
      ['n1', fenced],
      ['n2', online],
      ['n3', online],
    ]),
  }),
  others: new Map(state ? [['n3', state]] : []),
});
