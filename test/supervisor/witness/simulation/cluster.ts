import { vi } from 'vitest';
import { AgentError } from '../../../../src/common/error.js';
import type { ClusterView, NodeView } from '../../../../src/pacemaker/cluster-view.js';
import * as dcQuery from '../../../../src/pacemaker/dc-query.js';
import { sameConstraint, type FencingConstraint } from '../../../../src/pacemaker/fencing-constraint.js';
import * as pending from '../../../../src/pacemaker/pending-actions.js';
import * as controller from '../../../../src/pacemaker/report-failure.js';
import * as fencer from '../../../../src/pacemaker/request-fencing.js';
import * as tools from '../../../../src/pacemaker/tools.js';
import * as scheduler from '../../../../src/pacemaker/simulate.js';
import type { TransitionGraph } from '../../../../src/pacemaker/transition-graph.js';
import * as constraints from '../../../../src/pacemaker/update-constraint.js';
import { after, caller, peerOf, sleep, type NodeName } from './process.js';

const SLOW_START = { resource: 'slow', operation: 'start', node: 'n2' };

/** The scheduler always fences the peer and promotes this node, because safety must not depend on its choice. */
function takeOverFromPeer(me: NodeName): TransitionGraph {
  const action = { resource: 'vm1', meta: () => undefined, inputs: () => [] };
  const actions = [
    { ...action, kind: 'cluster', operation: 'stonith', node: peerOf(me) },
    { ...action, kind: 'resource', operation: 'promote', node: me },
  ] as const;
  return { actions, fencing_timeout: undefined };
}

/** Corosync and Pacemaker as the supervisors see them. The cluster splits at most once. */
export class Cluster {
  /** `cut`: no message passes, but Corosync has not noticed yet. `split`: the fencing is pending. */
  phase: 'whole' | 'cut' | 'split' | 'fenced' = 'whole';
  /** The node that keeps the quorum. */
  survivor: NodeName = 'n2';
  max_attribute_delay_ms = 50;
  /** Another action holds Pacemaker up, so it neither fences nor promotes. */
  is_busy = false;
  /** The nodes whose supervisors have asked the fencer. */
  readonly fencing_requests = new Set<NodeName>();
  #constraint: FencingConstraint | undefined;
  /** Each node's copy of the attributes, by `NAME NODE`. */
  readonly #attributes = { n1: new Map<string, string>(), n2: new Map<string, string>() };
  /** Corosync delivers the updates in order. */
  #deliveredAt = 0;

  constructor(random: (below: number) => number) {
    const tool =
      <Args extends unknown[], Result>(work: (me: NodeName, ...args: Args) => Result) =>
      async (...args: Args) => {
        await sleep(5 + random(30));
        return work(caller().node, ...args);
      };
    const write = tool((me, name: string, node: string, value?: string) => {
      const store = (on: NodeName) => this.#attributes[on].set(`${name} ${node}`, value ?? '');
      store(me);
      this.#deliveredAt = Math.max(this.#deliveredAt, Date.now() + random(this.max_attribute_delay_ms)) + 1;
      after(this.#deliveredAt - Date.now(), () => this.phase === 'whole' && store(peerOf(me)));
    });
    for (const name of ['setAttribute', 'setDampenedAttribute', 'setPrivateAttribute'] as const)
      vi.spyOn(tools, name).mockImplementation(write);
    for (const name of ['deleteAttribute', 'deletePrivateAttribute'] as const)
      vi.spyOn(tools, name).mockImplementation((name, node) => write(name, node));
    vi.spyOn(tools, 'queryAttributes').mockImplementation(tool(this.#read.bind(this)));
    vi.spyOn(tools, 'hasQuorum').mockImplementation(tool((me) => !this.#isLost(me)));
    vi.spyOn(dcQuery, 'clusterView').mockImplementation(tool(this.#view.bind(this)));
    vi.spyOn(dcQuery, 'mayHaveConstraint').mockImplementation(tool(() => this.#constraint !== undefined));
    vi.spyOn(dcQuery, 'isAwaitingFencing').mockImplementation(
      tool((me, node) => this.#view(me).nodes.get(node)?.awaits_fencing === true),
    );
    vi.spyOn(dcQuery, 'checkNodeResponds').mockImplementation(
      tool(() => {
        if (this.phase !== 'whole') throw new AgentError('unavailable', 'the peer does not answer');
      }),
    );
    vi.spyOn(pending, 'pendingActions').mockImplementation(tool(() => (this.is_busy ? [SLOW_START] : [])));
    vi.spyOn(controller, 'controllerState').mockImplementation(tool(() => 'S_TRANSITION_ENGINE'));
    vi.spyOn(scheduler, 'nextTransition').mockImplementation(tool(takeOverFromPeer));
    vi.spyOn(fencer, 'requestFencing').mockImplementation(
      tool((me) => {
        this.fencing_requests.add(me);
      }),
    );
    vi.spyOn(constraints, 'placeConstraint').mockImplementation(
      tool((me, _resource, _target, wanted) => {
        const { quorate, constraint } = this.#view(me);
        if (constraint || !quorate) throw new AgentError('unavailable', 'the CIB rejects the constraint');
        this.#constraint = wanted;
      }),
    );
    vi.spyOn(constraints, 'removeConstraint').mockImplementation(
      tool((me, _resource, stale) => {
        const { quorate, constraint } = this.#view(me);
        if (quorate && constraint && sameConstraint(constraint, stale)) this.#constraint = undefined;
      }),
    );
  }

  get isSplit(): boolean {
    return this.phase === 'split' || this.phase === 'fenced';
  }

  #isLost(node: NodeName): boolean {
    return this.isSplit && node !== this.survivor;
  }

  #read(me: NodeName, name: string): Map<string, string> {
    const members = this.isSplit ? [me] : [me, peerOf(me)];
    const values = members.map((node) => [node, this.#attributes[me].get(`${name} ${node}`) ?? ''] as const);
    return new Map(values.filter(([, value]) => value !== ''));
  }

  #view(me: NodeName): ClusterView {
    if (this.phase === 'cut') throw new AgentError('unavailable', 'the DC does not answer');
    const viewOf = (node: NodeName): NodeView => {
      const known = { maintenance: false, role: node === 'n1' ? 'promoted' : 'unpromoted' } as const;
      if (node === me || !this.isSplit) return { ...known, membership: 'online' };
      return this.phase === 'fenced'
        ? { ...known, membership: 'fenced', role: 'unknown' }
        : { ...known, membership: 'unclear', awaits_fencing: true };
    };
    return {
      ...{ quorate: !this.#isLost(me), dc: me, fencing: true, non_power_agent: undefined, managed: true },
      ...{ target: 'vm1-clone', constraint: this.#constraint },
      nodes: new Map([me, peerOf(me)].map((node) => [node, viewOf(node)])),
    };
  }
}
