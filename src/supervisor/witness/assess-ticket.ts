// What the witness's replies and the configuration mean for a ticket. Pure.
import { partnerOf, type PairEngine } from '../../fencing/arming.js';
import type { Arming } from '../../state/arming-record.js';
import { witnessLimits } from '../../witness/limits.js';
import type { Heartbeat } from './heartbeat.js';
import { issuersOf, silentWitness, type WitnessSettings } from './witness-settings.js';

export interface TicketEvidence {
  readonly own: Arming;
  readonly heartbeat: Pick<Heartbeat, 'view' | 'trouble'>;
  /** Null without the parameter. Undefined until a restarted supervisor has read it. */
  readonly settings: WitnessSettings | null | undefined;
  readonly engine: PairEngine | undefined;
}

/** Why this node must give the ticket up. The failure of the peer is no such reason: the ticket exists for that case. */
export function ticketTrouble({
  own,
  heartbeat: { view, trouble },
  settings,
  engine,
}: TicketEvidence): string | undefined {
  const { host, peer, endpoint, side, stage } = own;
  if (trouble === 'silent') return silentWitness({ name: host, port: endpoint.port });
  if (trouble === 'forgotten') return `the witness on ${host} was restarted, paused or reverted`;
  if (settings !== undefined && !isConfigured(own, settings))
    return 'the settings of the witness have changed';
  const doesLinkWork =
    partnerOf(engine) !== undefined && (engine?.peer.silence_ms ?? 0) < witnessLimits.reply_ms;
  if (view?.granted && (view.granted !== side || doesLinkWork))
    return `the witness on ${host} has granted the guest to the ${view.granted}`;
  const isUnheard = (view?.peer_silent_ms ?? 0) >= witnessLimits.unheard_ms;
  return stage !== 'offered' && isUnheard && doesLinkWork
    ? `the witness on ${host} does not hear ${peer}: run kemari status on ${peer}`
    : undefined;
}

function isConfigured({ host, endpoint, secret }: Arming, settings: WitnessSettings | null): boolean {
  if (settings === null || 'problem' in settings || settings.key.secret.toString('hex') !== secret)
    return false;
  return issuersOf(settings).some(
    ({ name, address, port }) => name === host && address === endpoint.address && port === endpoint.port,
  );
}

/** Why this node cannot get the grant at present, and what to do. */
export function refusalOf(
  { peer, side }: Arming,
  { view, trouble }: TicketEvidence['heartbeat'],
  resource: string,
): string | undefined {
  if (view?.granted)
    return view.granted === side ? undefined : `the witness has granted the guest to ${peer}: start ${peer}`;
  if (trouble === undefined) return undefined;
  const remedy =
    trouble === 'forgotten' ? `start ${peer}` : `start ${peer}, reconnect the witness if it still runs`;
  return `${peer} may have continued without this node: ${remedy}, or see kemari disarm ${resource} --help`;
}
