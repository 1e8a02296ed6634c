// Reads a reference to one of libvirt's standard network filters (https://libvirt.org/formatnwfilter.html).
import { isIPv4, isIPv6 } from 'node:net';
import { excerpt, type ElementReader } from '../element-reader.js';
import { FILTER_NAMES, FILTERS, type Port } from '../port.js';

/** These standard filters only accept. On their own, they have no effect. */
const ACCEPTING = /^(allow-(arp|dhcp(v6)?(-server)?|(incoming-)?ipv[46])|qemu-announce-self-rarp)$/;

/** Whether Kemari has rules for a filter of this name, or needs none. */
export function isStandardFilter(name: string): boolean {
  return Object.hasOwn(FILTERS, name) || ACCEPTING.test(name);
}

const isMac = (text: string): boolean => /^[0-9a-f]{2}(:[0-9a-f]{2}){5}$/i.test(text);

const PARAMETERS = {
  MAC: { isValid: isMac, example: '52:54:00:6b:00:02' },
  IP: { isValid: isIPv4, example: '192.0.2.10' },
  // Node.js also accepts a zone, such as %eth0.
  IPV6: { isValid: (text: string) => isIPv6(text) && !text.includes('%'), example: '2001:db8::10' },
  GATEWAY_MAC: { isValid: isMac, example: '52:54:00:6b:00:fe' },
} as const;
type Parameter = keyof typeof PARAMETERS;

function sample(name: Parameter): string {
  return `<parameter name='${name}' value='${PARAMETERS[name].example}'/>`;
}

/** libvirt ignores the parameters that a filter does not use. */
function parametersOf(reference: ElementReader, name: string): { element: ElementReader; value: string }[] {
  return reference.children('parameter').flatMap((element) => {
    const value = element.attribute('value') ?? '';
    return element.attribute('name') === name ? [{ element, value }] : [];
  });
}

function addresses(reference: ElementReader, name: Parameter): string[] {
  const { isValid, example } = PARAMETERS[name];
  const values = parametersOf(reference, name).map(({ element, value }) => {
    if (!isValid(value))
      element.invalid(`has ${name} "${excerpt(value)}": write an address such as ${example}`);
    return value.toLowerCase();
  });
  return [...new Set(values)];
}

function checkLearning(reference: ElementReader): void {
  const [method] = parametersOf(reference, 'CTRL_IP_LEARNING');
  // The other node would know no lease after a failover.
  if (method && method.value.toLowerCase() !== 'any')
    method.element.invalid(
      `has CTRL_IP_LEARNING "${excerpt(method.value)}": write 'any', or add ${sample('IP')}`,
    );
  else reference.adapt('ip-learning', ['filter']);
}

export function readFilter(reference: ElementReader | undefined): Port['filter'] {
  if (!reference) return undefined;
  const given = reference.attribute('filter') ?? '';
  const name = FILTER_NAMES.find((one) => one === given);
  if (name === undefined) {
    if (ACCEPTING.test(given)) reference.adapt('no-effect', ['filter']);
    else reference.refuse('filterref', ['filter']);
    reference.skipRest();
    return undefined;
  }
  const needed = (parameter: Parameter): string[] => {
    if (!FILTERS[name].split(' ').includes(parameter)) return [];
    const found = addresses(reference, parameter);
    if (found.length > 0) return found;
    if (parameter === 'IP') checkLearning(reference);
    else reference.invalid(`lacks the parameter ${parameter}: add ${sample(parameter)}`);
    return [];
  };
  const lists = {
    mac: addresses(reference, 'MAC'),
    ip: needed('IP'),
    ipv6: needed('IPV6'),
    gateway_mac: needed('GATEWAY_MAC'),
  };
  return { name, ...Object.fromEntries(Object.entries(lists).filter(([, list]) => list.length > 0)) };
}
