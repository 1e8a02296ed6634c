// Compares the guest's interfaces on the two nodes, and decides where the guest should run. Pure.
import { limits } from '../../common/limits.js';
import type { CodedProblem } from '../../common/reason-code.js';
import type { PortStatus } from '../../engine/messages.js';

/**
 * `recovering`: the port has improved after a fault, but its hold time has not passed. `partial:N`: N of its VLANs have no
 * uplink, and the others work.
 */
export type LinkState = 'up' | 'recovering' | `partial:${number}` | 'isolated' | 'down';

/** One interface on this node. */
export interface Link extends Pick<PortStatus, 'device' | 'reason' | 'unchanged_ms'> {
  readonly state: LinkState;
  /** The state without the changes that are too recent to count. */
  readonly settled: LinkState;
}

/** The peer's state of each interface. Undefined if it reports none. */
export type PeerLinks = readonly LinkState[] | undefined;

/** The value of the network attribute, such as `up,down`. */
export function formatLinks(links: readonly Link[]): string {
  return links.map(({ state }) => state).join(',');
}

function isLinkState(word: string): word is LinkState {
  return /^(?:up|recovering|partial:\d{1,4}|isolated|down)$/.test(word);
}

export function parseLinks(value: string | undefined): PeerLinks {
  const words = value?.split(',');
  return words?.every(isLinkState) ? words : undefined;
}

/** Higher than any number of VLANs. */
const FULL_RANK = 10_002;

/** How well an interface serves a guest that runs on its node. */
export function rankOf(state: LinkState): number {
  if (state === 'down') return 0;
  return state === 'isolated' ? 1 : FULL_RANK - Number(state.split(':')[1] ?? 0);
}

/** A missing uplink is a fault only if the peer has one. */
function isLost({ state }: Link, peer: LinkState | undefined): boolean {
  return state === 'down' || rankOf(state) < rankOf(peer ?? state);
}

/** Why the guest is unreachable on this node, or why it should not move here. */
export function networkProblem(
  links: readonly Link[],
  peer: PeerLinks,
  runsGuest: boolean,
): CodedProblem | null {
  const lost = links.find((link, at) => isLost(link, peer?.[at]));
  if (lost) {
    const reason = `the guest ${runsGuest ? 'is' : 'would be'} unreachable on ${lost.device}: ${lost.reason ?? lost.state}`;
    return { reason, cause: { code: runsGuest ? 'guest-unreachable' : 'network-missing' } };
  }
  const recovering = links.find(({ state }) => state === 'recovering');
  if (runsGuest || !recovering) return null;
  const reason = `the network of ${recovering.device} has returned, and must stay up for a while before the guest moves here`;
  return { reason, cause: { code: 'network-recovering' } };
}

/** Whether a switchover to this secondary could cost the guest a network. */
export function isWorseThanPrimary(links: readonly Link[], primary: PeerLinks): boolean {
  return links.some(({ state, settled }, at) => {
    const assumed = state === 'down' ? 'up' : state;
    return rankOf(settled) < rankOf(primary?.[at] ?? assumed);
  });
}

/**
 * Whether a switchover from this primary restores a network and costs none. A fault counts only after the grace time, in
 * which the secondary reports a fault that both nodes share. A link that flaps is better than one that stays down.
 */
export function isSecondaryBetter(links: readonly Link[], secondary: PeerLinks): boolean {
  const gains = links.map(({ state, unchanged_ms }, at) => {
    const there = secondary?.[at] ?? 'down';
    const staysDown = state === 'down' && unchanged_ms >= limits.network_stays_down_ms;
    const gain = rankOf(there === 'recovering' && !staysDown ? 'down' : there) - rankOf(state);
    return there === 'isolated' || unchanged_ms < limits.network_grace_ms ? Math.min(gain, 0) : gain;
  });
  return gains.every((gain) => gain >= 0) && gains.some((gain) => gain > 0);
}
