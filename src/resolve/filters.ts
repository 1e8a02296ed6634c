// Kemari selects its rules by the filter's name, but libvirt uses the host's definition, which a site may have edited.
import { AgentError, quote } from '../common/error.js';
import { findAll, type Element } from '../common/xml.js';
import { isStandardFilter } from '../domain/devices/filter.js';
import type { HostProbes } from '../host/probes.js';
import { attempt, type Resolver } from './resolution.js';

/** The default priority of a filter in each chain (https://libvirt.org/formatnwfilter.html). */
const CHAIN_PRIORITIES: Readonly<Record<string, string>> = {
  ...{ stp: '-810', mac: '-800', vlan: '-750' },
  ...{ ipv4: '-700', ipv6: '-600', arp: '-500', rarp: '-400' },
};

function defaultsOf({ name, attributes }: Element): Record<string, string> {
  if (name === 'rule') return { priority: '500' };
  if (name !== 'filter') return { match: 'yes' };
  return { chain: 'root', priority: CHAIN_PRIORITIES[attributes.get('chain') ?? ''] ?? '0' };
}

/** libvirtd rewrites each file. It adds a UUID, writes or omits default values, and puts addresses in lower case. */
function canonical(element: Element): string {
  const attributes = Object.entries({ ...defaultsOf(element), ...Object.fromEntries(element.attributes) });
  return JSON.stringify([
    element.name,
    attributes
      .map(([name, value]) => `${name}=${/^[\dA-F:]+$/.test(value) ? value.toLowerCase() : value}`)
      .sort(),
    element.children.filter(({ name }) => name !== 'uuid').map(canonical),
  ]);
}

type Difference = { readonly edited: string } | { readonly unknown: string };

/** Compares a filter, and those that it references, with the copies that libvirt's package installs. */
async function compare(first: string, host: HostProbes): Promise<Difference | undefined> {
  let unknown: Difference | undefined;
  // The loop also visits the names that it adds.
  const names = new Set([first]);
  for (const name of names) {
    const own = await attempt(host.libvirt('filter', name));
    if (own instanceof AgentError) return { unknown: own.message };
    if (!own) continue;
    const standard = await attempt(host.libvirt('standard-filter', name));
    if (!standard || standard instanceof AgentError)
      unknown ??= { unknown: standard?.message ?? `/usr/share/libvirt/nwfilter lacks ${quote(name)}.xml` };
    else if (canonical(own) !== canonical(standard)) return { edited: name };
    for (const { attributes } of findAll(own, 'filterref')) names.add(attributes.get('filter') ?? '');
  }
  return unknown;
}

/** Refuses a standard filter that this host defines differently. */
export const checkFilters: Resolver = async (domain, result, host) => {
  for (const reference of findAll(domain, 'devices/interface/filterref')) {
    const name = reference.attributes.get('filter') ?? '';
    const difference = isStandardFilter(name) ? await compare(name, host) : undefined;
    if (!difference) continue;
    if ('edited' in difference)
      result.failed(
        reference,
        'edited-filter',
        `<filterref filter='${name}'> is not supported: /etc/libvirt/nwfilter/${quote(difference.edited)}.xml differs from libvirt's standard filter, and Kemari has only the standard rules; ` +
          'add equivalent nftables rules on both nodes, then remove the <filterref>',
      );
    else
      result.notice(
        reference,
        `Kemari applies the standard rules of ${name}, and could not compare them with this host's: ${difference.unknown}; check that the site has not edited the filter`,
      );
  }
};
