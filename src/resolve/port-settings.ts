// Copies the port settings of a libvirt network into an interface (https://libvirt.org/formatnetwork.html).
import { attributeAt, find, findAll, type Element } from '../common/xml.js';

function copyContents(from: Element, to: Element): void {
  for (const [name, value] of from.attributes) if (!to.attributes.has(name)) to.setAttribute(name, value);
  // `to` is a snapshot, so it does not list the children that this loop adds.
  for (const child of from.children) copyContents(child, find(to, child.name) ?? to.addChild(child.name));
}

/** A setting of the interface takes precedence over that of its port group, and that over the network's. */
export function inheritPortSettings(network: Element, nic: Element): void {
  const wanted = attributeAt(nic, 'source', 'portgroup');
  const groups = findAll(network, 'portgroup').filter(({ attributes }) =>
    wanted === undefined ? attributes.get('default') === 'yes' : attributes.get('name') === wanted,
  );
  for (const name of ['bandwidth', 'port', 'vlan', 'virtualport']) {
    // The network's own <bandwidth> limits all its guests together.
    const holders = name === 'bandwidth' ? groups : [...groups, network];
    const inherited = holders.flatMap((holder) => findAll(holder, name));
    const own = find(nic, name);
    if (!inherited[0] || (own && name !== 'virtualport')) continue;
    const target = own ?? nic.addChild(name, 'source');
    copyContents(inherited[0], target);
    // An interface or a port group may hold only the parameters of a virtual port.
    const type = [target, ...inherited].map(({ attributes }) => attributes.get('type')).find(Boolean);
    if (name === 'virtualport' && type) target.setAttribute('type', type);
  }
}
