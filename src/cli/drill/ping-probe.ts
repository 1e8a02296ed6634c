// Selects the node that pings the guest during a drill, and follows the replies there.
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../../common/clock.js';
import { AgentError } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { Plan } from './plan.js';
import type { PingState } from './protocol.js';
import type { RelayClient } from './relay-client.js';

export interface PingRequest {
  readonly address: string;
  /** The nodes to try, in order. */
  readonly nodes: readonly string[];
  /** The survivor is not among them, because it cannot reach its own guest. */
  readonly has_macvtap: boolean;
}

/**
 * Prefers the nodes that need no further login. The survivor is the last choice, because its pings reach the guest
 * without a switch. It is a choice only if it runs the command.
 */
export function pingNodes(plan: Plan, local_node: string, has_macvtap: boolean): string[] {
  const { fence, target, vms, online_nodes } = plan;
  const survivor = vms[0]?.survivor;
  const others = [...new Set([local_node, target, ...online_nodes])].filter(
    (node) => node !== survivor && !(fence && node === target),
  );
  return local_node === survivor && !has_macvtap ? [...others, survivor] : others;
}

type Relay = Pick<RelayClient, 'request'>;

export class PingProbe {
  readonly node: string;
  readonly #relay: Relay;
  readonly #address: string;
  readonly #signal: AbortSignal;

  private constructor(node: string, relay: Relay, address: string, signal: AbortSignal) {
    this.node = node;
    this.#relay = relay;
    this.#address = address;
    this.#signal = signal;
  }

  /** Pings from the first node that gets a reply. @throws AgentError refused if none does */
  static async start(
    { address, nodes, has_macvtap }: PingRequest,
    relayOn: (node: string) => Relay,
    signal: AbortSignal,
  ): Promise<PingProbe> {
    const causes: string[] = [];
    for (const node of nodes) {
      const probe = new PingProbe(node, relayOn(node), address, signal);
      try {
        await probe.restart();
        if ((await probe.awaitReply(limits.drill_ping_check_ms)) !== undefined) return probe;
        causes.push(`no reply on ${node}`);
      } catch (error) {
        // The node may lack a login.
        if (!(error instanceof AgentError)) throw error;
        causes.push(error.message);
      }
    }
    const why = causes.length === 0 ? '' : ` (${causes.join('; ')})`;
    const remedy = has_macvtap
      ? 'the surviving node cannot reach a guest on macvtap; omit --ping, and ping from a client'
      : 'correct that, or omit --ping';
    throw new AgentError('refused', `failed to ping ${address}${why}: ${remedy}`);
  }

  /** Forgets the gaps so far. */
  async restart(): Promise<void> {
    await this.#relay.request({ command: 'ping', address: this.#address });
  }

  /**
   * @returns the longest gap, or undefined if no new reply arrives in time
   * @throws AgentError unavailable if ping has exited
   */
  async awaitReply(timeout_ms: number): Promise<number | undefined> {
    const [began_ms, before] = [monotonic(), await this.#state()];
    while (monotonic() - began_ms <= timeout_ms) {
      this.#signal.throwIfAborted();
      await sleep(limits.poll_ms);
      const { replies, longest_gap_ms } = await this.#state();
      if (replies > before.replies) return longest_gap_ms;
    }
    return undefined;
  }

  async #state(): Promise<PingState> {
    const { ping } = await this.#relay.request({ command: 'report' });
    if (ping?.failure === null) return ping;
    throw new AgentError('unavailable', `ping failed on ${this.node}: ${ping?.failure ?? 'it does not run'}`);
  }
}
