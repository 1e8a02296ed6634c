// The settings that take resources off all nodes of the cluster at once. Pure.
import { descendants, type Element } from '../common/xml.js';
import { isYes } from './cib.js';

function stopsAll({ attributes }: Element): boolean {
  return attributes.get('name') === 'stop-all-resources' && isYes(attributes.get('value'));
}

function isHeld({ attributes }: Element): boolean {
  return isYes(attributes.get('granted')) && !isYes(attributes.get('standby'));
}

/**
 * Whether `stop-all-resources` is set, or a constraint needs a ticket that this site does not hold. Any such ticket counts,
 * because a VM can depend on it through other resources, and another site may start that VM.
 */
export function isSiteStopped(cib: Element): boolean {
  const tickets = descendants(cib, 'ticket_state').filter(isHeld);
  const held = new Set(tickets.map(({ attributes }) => attributes.get('id')));
  const lacksTicket = descendants(cib, 'rsc_ticket').some(
    ({ attributes }) => !held.has(attributes.get('ticket')),
  );
  return lacksTicket || descendants(cib, 'crm_config').some((it) => descendants(it, 'nvpair').some(stopsAll));
}
