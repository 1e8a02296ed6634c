import { isDeepStrictEqual } from 'node:util';
import { monotonic } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { SerialQueue } from '../../common/serial-queue.js';
import { clusterView } from '../../pacemaker/dc-query.js';
import { nodesWithoutAgent } from '../../pacemaker/missing-agent.js';
import { parseNodeState, type NodeState, type NodeStates } from '../../state/attribute.js';
import { readVotingNodes, withoutVotingNodes, writeVotingNodes } from '../../state/voting-nodes.js';
import type { SupervisorParts } from '../cluster/parts.js';

/**
 * Whether the known states prove that a silent node lacks the guest's newest disks. Either the VM is new on at least two
 * nodes, or this node and another one are the last pair. Only a complete replica records its primary as the owner, and
 * a primary that loses such a replica starts a new generation. Pure.
 */
export function excludesSilentNodes(
  me: string,
  { generation, owner }: Pick<NodeState, 'generation' | 'owner'>,
  peers: NodeStates,
): boolean {
  const known = [...peers].flatMap(([node, state]) => (state ? [{ node, ...state }] : []));
  if (known.some((one) => one.generation > generation)) return false;
  if (generation === 0) return known.length > 0;
  return known.some(
    (one) => one.generation === generation && one.owner === owner && (owner === me || owner === one.node),
  );
}

/** Owns voting-nodes.json. A node without Kemari never publishes a state, so a cold boot would wait for it forever. */
export class VotingWatch {
  readonly #parts: SupervisorParts;
  readonly #updates = new SerialQueue();
  /** Undefined until the record has been read. */
  #nodes: readonly string[] | undefined;
  /** The states of all peers at the last update. */
  #peers: NodeStates;
  #askedAt = -Infinity;

  constructor(parts: SupervisorParts) {
    this.#parts = parts;
    this.#peers = new Map(parts.launch.peers.map((node) => [node, undefined]));
  }

  /** The peers that are not voting-only nodes, as of the last update. */
  get others(): readonly string[] {
    return [...this.#withoutVotingNodes().keys()];
  }

  /**
   * Updates the record, and returns the states of the peers that may have the guest's disks. Never throws.
   * @param published the node state attributes
   */
  async peersIn(published: ReadonlyMap<string, string>): Promise<NodeStates> {
    const { launch, stateStore } = this.#parts;
    const peers = new Map(launch.peers.map((node) => [node, parseNodeState(published.get(node))]));
    if (peers.size < 2) return peers;
    const unexplained = this.others.filter((node) => !published.has(node));
    const isProven = excludesSilentNodes(launch.node, stateStore.known(), peers);
    const found = isProven ? await this.#findWithoutAgent(unexplained) : [];
    await this.#update((nodes) => [...new Set([...nodes, ...found])].filter((node) => !published.has(node)));
    this.#peers = peers;
    return this.#withoutVotingNodes();
  }

  #withoutVotingNodes(): NodeStates {
    const { launch, stateStore } = this.#parts;
    return withoutVotingNodes(this.#peers, this.#nodes ?? [], launch.node, stateStore.known());
  }

  /** A node whose engine has connected may receive the disks. Never throws. */
  async noteConnected(peer: string): Promise<void> {
    if (this.#nodes?.includes(peer) ?? this.#parts.launch.peers.length > 1)
      await this.#update((nodes) => nodes.filter((node) => node !== peer));
  }

  async #findWithoutAgent(nodes: readonly string[]): Promise<readonly string[]> {
    if (nodes.length === 0 || monotonic() - this.#askedAt < limits.peer_states_ms) return [];
    this.#askedAt = monotonic();
    const { launch, log } = this.#parts;
    try {
      const cluster = await clusterView(launch.resource, launch.node, limits.cluster_tool_ms);
      return await nodesWithoutAgent(launch.resource, cluster, nodes);
    } catch (error) {
      log.debug({ error: messageOf(error) }, 'failed to look for nodes without Kemari; retrying');
      return [];
    }
  }

  /** Reads the file each time, so that a lost record is written again. */
  #update(change: (nodes: readonly string[]) => readonly string[]): Promise<void> {
    const { paths, stateStore, log } = this.#parts;
    return this.#updates.run(async () => {
      const stored = await readVotingNodes(paths);
      // A node that never had the guest cannot tell a new VM from one whose other nodes have lost their state.
      const before = this.#nodes ?? (stateStore.known().generation === 0 ? [] : stored);
      const nodes = (this.#nodes = change(before));
      for (const node of nodes.filter((one) => !before.includes(one)))
        log.info({ node }, 'this node has no Kemari and only votes; a cold boot does not wait for it');
      if (isDeepStrictEqual(nodes, stored)) return;
      await writeVotingNodes(paths, nodes).catch((error: unknown) => {
        log.warn(
          { error: messageOf(error) },
          'failed to record the voting-only nodes: check the state directory',
        );
      });
    });
  }
}
