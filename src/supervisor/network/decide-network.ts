// Compares the guest's interfaces on the two nodes, and decides where the guest should run. Pure.
import { limits } from '../../common/limits.js';
import type { PortStatus } from '../../engine/messages.js';

/** `recovering`: the port is up again after a fault, but has not yet stayed up for its hold time. */
const linkStates = ['up', 'recovering', 'isolated', 'down'] as const;
export type LinkState = (typeof linkStates)[number];

/** One interface on this node. */
export interface Link extends Omit<PortStatus, 'state' | 'changes'> {
  readonly state: LinkState;
}

/** The peer's state of each interface. Undefined if it reports none, as release 0.3.0 does. */
export type PeerLinks = readonly LinkState[] | undefined;

/** The value of the network attribute, such as `up,down`. */
export function formatLinks(links: readonly Link[]): string {
  return links.map(({ state }) => state).join(',');
}

export function parseLinks(value: string | undefined): PeerLinks {
  const states = value?.split(',').map((word) => linkStates.find((state) => state === word));
  return states?.every((state) => state !== undefined) ? states : undefined;
}

/** How well an interface serves a guest that runs on the node, and one that would move there. */
const AS_SOURCE = { up: 2, recovering: 2, isolated: 1, down: 0 } as const;
const AS_TARGET = { ...AS_SOURCE, recovering: 0 } as const;

/** A bridge without an uplink is a fault only if the peer's bridge has one. */
function isLost({ state }: Link, peer: LinkState | undefined): boolean {
  return state === 'down' || (state === 'isolated' && (peer === 'up' || peer === 'recovering'));
}

export const UNREACHABLE_REASON = 'the guest is unreachable';
export const RECOVERING_REASON = 'must stay up for a while before the guest moves here';

/** Why the guest is unreachable on this node, or why it should not move here. */
export function networkProblem(links: readonly Link[], peer: PeerLinks, runsGuest: boolean): string | null {
  const lost = links.find((link, at) => isLost(link, peer?.[at]));
  const effect = runsGuest ? UNREACHABLE_REASON : 'the guest would be unreachable';
  if (lost) return `${effect} on ${lost.device}: ${lost.reason ?? lost.state}`;
  const recovering = runsGuest ? undefined : links.find(({ state }) => state === 'recovering');
  return recovering ? `the network of ${recovering.device} has returned, and ${RECOVERING_REASON}` : null;
}

/** Whether a switchover to this secondary could cost the guest an interface. */
export function isWorseThanPrimary(links: readonly Link[], primary: PeerLinks): boolean {
  return links.some(
    ({ state }, at) => AS_TARGET[state] < AS_SOURCE[primary?.[at] ?? (state === 'isolated' ? state : 'up')],
  );
}

/**
 * Whether a switchover from this primary restores an interface and costs none. A fault counts only after the grace time,
 * in which the secondary reports a fault that both nodes share.
 */
export function isSecondaryBetter(links: readonly Link[], secondary: PeerLinks): boolean {
  const costsNone = links.every(({ state }, at) => AS_TARGET[secondary?.[at] ?? 'down'] >= AS_SOURCE[state]);
  const restores = (link: Link, at: number) =>
    secondary?.[at] === 'up' && isLost(link, 'up') && link.unchanged_ms >= limits.network_grace_ms;
  return costsNone && links.some(restores);
}
