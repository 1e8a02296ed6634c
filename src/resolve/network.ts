import { AgentError, quote } from '../common/error.js';
import { attributeAt, find, findAll, type Element } from '../common/xml.js';
import { attempt, type Resolver } from './resolution.js';

/** One `--bridge [SOURCE=]NAME` option. */
export interface BridgeOption {
  /** The network, bridge or host device to replace. Undefined selects every interface that is not on a bridge. */
  readonly source: string | undefined;
  readonly bridge: string;
}

/** Interface types with an emulated NIC. The guest's hardware stays the same when the back end changes. */
const REPLACEABLE = [
  'network',
  'direct',
  'user',
  'ethernet',
  'vhostuser',
  'mcast',
  'server',
  'client',
  'udp',
];

function connect(nic: Element, bridge: string): void {
  // These belong to the old back end. libvirt names a macvtap device in <target>.
  if (!['network', 'bridge'].includes(nic.attributes.get('type') ?? ''))
    for (const name of ['target', 'backend']) find(nic, name)?.remove();
  nic.setAttribute('type', 'bridge');
  const source = find(nic, 'source') ?? nic.addChild('source', 'mac');
  for (const name of source.attributes.keys()) source.removeAttribute(name);
  source.setText('');
  source.setAttribute('bridge', bridge);
}

/** Applies the `--bridge` options. */
export function assignBridges(options: readonly BridgeOption[]): Resolver {
  return async (domain, result, host) => {
    const unused = new Set(options);
    for (const nic of findAll(domain, 'devices/interface')) {
      const type = nic.attributes.get('type') ?? '';
      if (type !== 'bridge' && !REPLACEABLE.includes(type)) continue;
      const names = ['network', 'bridge', 'dev'].flatMap((name) => attributeAt(nic, 'source', name) ?? []);
      const option =
        options.find(({ source }) => source !== undefined && names.includes(source)) ??
        options.find(({ source }) => source === undefined && type !== 'bridge');
      if (!option) continue;
      unused.delete(option);
      const name = attributeAt(nic, 'source', 'network');
      const network = name === undefined ? undefined : await attempt(host.libvirt('network', name));
      if (network && !(network instanceof AgentError)) inheritPortSettings(network, nic);
      connect(nic, option.bridge);
      const before = names[0] === undefined ? '' : ` ('${quote(names[0])}')`;
      result.changed(nic, `connected the interface of type '${type}'${before} to bridge ${option.bridge}`);
    }
    for (const { source, bridge } of unused)
      result.notice(
        find(domain, 'devices/interface') ?? domain,
        source === undefined
          ? `--bridge ${bridge} changed no interface; to replace an existing bridge, use --bridge OLD=${bridge}`
          : `--bridge ${source}=${bridge} changed no interface, because none uses '${source}'`,
      );
  };
}

/** The elements that libvirt would apply to the port. Ignoring one would put the guest on the wrong segment. */
function portSettings(network: Element, nic: Element): string[] {
  const wanted = attributeAt(nic, 'source', 'portgroup');
  const groups = findAll(network, 'portgroup').filter(({ attributes }) =>
    wanted === undefined ? attributes.get('default') === 'yes' : attributes.get('name') === wanted,
  );
  return [
    ...(attributeAt(network, 'port', 'isolated') === 'yes' ? ['port'] : []),
    ...['virtualport', 'vlan'].filter((name) => [network, ...groups].some((one) => find(one, name))),
  ];
}

/** Marks the interface with the port settings of its network, so that only an explicit `--drop` removes them. */
function inheritPortSettings(network: Element, nic: Element): void {
  for (const name of portSettings(network, nic).filter((one) => !find(nic, one))) {
    const setting = nic.addChild(name, 'source');
    if (name === 'port') setting.setAttribute('isolated', 'yes');
  }
}

type Lookup = { readonly bridge: string; readonly mode: string } | { readonly problem: string };

function bridgeOf(network: Element | AgentError | undefined, nic: Element): Lookup {
  if (network === undefined || network instanceof AgentError) {
    // A live dump names the bridge. It keeps type='network' only for networks that libvirt itself manages.
    const bridge = attributeAt(nic, 'source', 'bridge');
    if (bridge !== undefined) return { bridge, mode: 'managed by libvirt' };
    return { problem: network ? `is unavailable: ${network.message}` : 'is not defined on this host' };
  }
  const [setting] = portSettings(network, nic);
  if (setting !== undefined)
    return {
      problem: `uses ${setting === 'port' ? 'port isolation' : `<${setting}>`}, which Kemari does not apply`,
    };
  const bridge = attributeAt(network, 'bridge', 'name');
  if (bridge === undefined) return { problem: 'has no bridge' };
  const forward = find(network, 'forward');
  const mode = forward ? (forward.attributes.get('mode') ?? 'nat') : 'isolated';
  return { bridge, mode: mode === 'nat' ? 'NAT' : mode };
}

/** Replaces each libvirt network with its bridge on this host. */
export const resolveNetworks: Resolver = async (domain, result, host) => {
  for (const nic of findAll(domain, 'devices/interface')) {
    if (nic.attributes.get('type') !== 'network') continue;
    const name = attributeAt(nic, 'source', 'network') ?? '';
    const subject = `network '${quote(name)}'`;
    const found = bridgeOf(await attempt(host.libvirt('network', name)), nic);
    if ('problem' in found) {
      result.failed(nic, 'libvirt-network', `${subject} ${found.problem}; run kemari import --bridge NAME`);
      continue;
    }
    connect(nic, found.bridge);
    result.changed(nic, `resolved ${subject} to bridge ${quote(found.bridge)}`);
    if (found.mode !== 'bridge')
      result.notice(
        nic,
        `${subject} (${found.mode}) is local to each host, so connections through it do not survive a failover; ` +
          'to keep them, use a bridge on a LAN that all nodes share (kemari import --bridge NAME)',
      );
  }
};
