// Reads the VLANs, the virtual port and the isolation of an interface.
import type { ElementReader } from '../element-reader.js';
import type { Port } from '../port.js';
import { matching, refuseDuplicates, requiredNumber, YES_NO } from '../values.js';
import { readBandwidth } from './bandwidth.js';
import { readFilter } from './filter.js';

const VLAN_IDS = [1, 4094] as const;
/** TRUNK_VLANS_MAX in native/src/limits.rs. */
const TAGS_MAX = 256;
const UUID = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/i;

function readVlan(vlan: ElementReader): Port['vlan'] {
  const tags = vlan.children('tag').map((element) => ({
    element,
    id: requiredNumber(element, 'id', VLAN_IDS, 20) ?? 0,
    mode: element.choice('nativeMode', ['tagged', 'untagged']),
  }));
  const natives = tags.filter(({ mode }) => mode !== undefined);
  const trunk = vlan.choice('trunk', YES_NO);
  const isTrunk = trunk === 'yes' || tags.length > 1 || natives.length > 0;
  if (tags.length < 1 || tags.length > TAGS_MAX)
    vlan.invalid(`has ${tags.length} tags: write 1 to ${TAGS_MAX}, such as <tag id='20'/>`);
  if (isTrunk && trunk === 'no') vlan.invalid("has several tags or a nativeMode: write trunk='yes'");
  natives[1]?.element.invalid('is a second native VLAN: keep nativeMode in one tag only');
  refuseDuplicates(tags, ({ id }) => (id === 0 ? undefined : `VLAN ${id}`));
  const native = (isTrunk ? natives : tags)[0]?.id;
  const tagged = isTrunk ? tags.filter(({ mode }) => mode !== 'untagged').map(({ id }) => id) : [];
  return { tagged, ...(native !== undefined && { native }) };
}

function readVirtualPort(element: ElementReader, isMacvtap: boolean): Port['openvswitch'] {
  const type = element.attribute('type');
  if (type !== 'openvswitch' || isMacvtap) {
    // Without a type, the element only holds parameters for a network that may need them.
    if (type === undefined) element.adapt('no-effect');
    else element.refuse('virtualport', ['type']);
    element.skipRest();
    return undefined;
  }
  const parameters = element.child('parameters');
  if (!parameters) return {};
  const interface_id = matching(parameters, parameters.attribute('interfaceid'), UUID, 'a UUID');
  const profile_id = matching(
    parameters,
    parameters.attribute('profileid'),
    /^\w[\w.-]{0,38}$/,
    'a name of at most 39 letters, digits and "_.-"',
  );
  return { ...(interface_id && { interface_id }), ...(profile_id && { profile_id }) };
}

/** @returns undefined for a plain port of a Linux bridge. */
export function readPort(element: ElementReader, macvtap: Port['macvtap']): Port | undefined {
  const isMacvtap = element.attribute('type') === 'direct';
  const [virtualPort, tags, isolation] = ['virtualport', 'vlan', 'port'].map((name) => element.child(name));
  const openvswitch = virtualPort && readVirtualPort(virtualPort, isMacvtap);
  const isolated = isolation?.choice('isolated', YES_NO) === 'yes';
  if (isMacvtap) {
    if (isolated) isolation.refuse('port-isolation', ['isolated']);
    tags?.refuse('vlan');
    tags?.skipRest();
  }
  const vlan = tags && !isMacvtap ? readVlan(tags) : undefined;
  const filter = readFilter(element.child('filterref'));
  const port: Port = {
    ...(macvtap && { macvtap }),
    ...(openvswitch && { openvswitch }),
    ...(vlan && { vlan }),
    ...(isolated && { isolated }),
    ...(filter && { filter }),
    ...readBandwidth(element),
  };
  return Object.keys(port).length > 0 ? port : undefined;
}
