import { monotonic } from '../../common/clock.js';
import type { ArmingStep, PairEngine } from '../../fencing/arming.js';
import type { Arming } from '../../state/arming-record.js';
import type { Launch } from '../../state/launch.js';
import type { WitnessClient } from '../../witness/client.js';
import { chooseWitness, issuersOf, silentWitness, type UsableSettings } from './witness-settings.js';

export type NewTicketStep = Extract<ArmingStep, { readonly kind: 'offer' | 'bind' }>;

/**
 * The primary obtains a ticket from a witness. The secondary takes the primary's ticket once that witness has answered.
 * @returns the new record, or why there is none
 */
export async function takeTicket(
  client: WitnessClient,
  settings: UsableSettings,
  { resource, node: me }: Pick<Launch, 'resource' | 'node'>,
  step: NewTicketStep,
  engine: PairEngine,
): Promise<Arming | string> {
  const offer = step.kind === 'bind' ? step.offer : undefined;
  const host = offer
    ? (issuersOf(settings).find(({ name }) => name === offer.host) ??
      `${me} cannot use the witness on ${offer.host}: check the parameter witness and /etc/hosts, and finish any upgrade`)
    : await chooseWitness(client, settings, [me, step.peer]);
  if (typeof host === 'string') return host;
  const reply = await client.ask(host, settings.key, offer ? { kind: 'ping' } : { kind: 'open', resource });
  if (!reply) return silentWitness(host);
  const ticket = offer?.ticket ?? reply.ticket?.id;
  if (ticket === undefined) return `the witness on ${host.name} has too many tickets: restart it`;
  return {
    ...{ ticket, generation: engine.generation, host: host.name, peer: step.peer },
    ...(offer ? { side: 'secondary', stage: 'bound' } : { side: 'primary', stage: 'offered' }),
    ...{ connections: engine.peer.connections, peer_engine_id: engine.peer.engine_id },
    endpoint: { address: host.address, port: host.port },
    secret: settings.key.secret.toString('hex'),
    contact: { clock_ms: reply.clock_ms, at: monotonic() },
  };
}
