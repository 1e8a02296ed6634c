import { AgentError, quote } from '../common/error.js';
import { shellWord } from '../common/shell-word.js';
import { attributeAt, find, findAll, type Element } from '../common/xml.js';
import { bridgeAdvice, bridgeOptions, networkNames } from '../domain/network-name.js';
import { attempt, type Resolution, type Resolver } from './resolution.js';

/** One `--bridge [SOURCE=]NAME` option. */
export interface BridgeOption {
  /** The network, bridge or host device to replace. Undefined selects every interface that is not on a bridge. */
  readonly source: string | undefined;
  readonly bridge: string;
}

/** Every other type has an emulated NIC, so the guest's hardware stays the same when the back end changes. */
function isReplaceable(nic: Element): boolean {
  return (nic.attributes.get('type') ?? 'hostdev') !== 'hostdev';
}

function optionFor(nic: Element, index: number, options: readonly BridgeOption[]): BridgeOption | undefined {
  if (!isReplaceable(nic)) return undefined;
  return (
    options.find(({ source }) => source !== undefined && networkNames(nic, index).includes(source)) ??
    options.find(({ source }) => source === undefined && nic.attributes.get('type') !== 'bridge')
  );
}

/** A guest such as a firewall relies on the separation of its networks. */
function warnOfJoins(nics: readonly Element[], options: readonly BridgeOption[], result: Resolution): void {
  const ports = nics.map((nic, index) => ({
    nic,
    network: networkNames(nic, index)[0],
    bridge: optionFor(nic, index, options)?.bridge ?? attributeAt(nic, 'source', 'bridge'),
  }));
  for (const bridge of new Set(options.map((option) => option.bridge))) {
    const joined = ports.filter((port) => port.bridge === bridge);
    const networks = [...new Set(joined.map(({ network }) => quote(network)))];
    if (!joined[0] || networks.length < 2) continue;
    const advice = networks.map((network, index) => `--bridge ${shellWord(`${network}=NAME${index + 1}`)}`);
    result.warn(
      joined[0].nic,
      `--bridge joins the separate networks ${networks.join(' and ')} on bridge ${bridge}; to keep them apart, use ${advice.join(' ')}`,
    );
  }
}

/**
 * The `--bridge` values that another import needs. A port setting needs one too, because its bridge is an Open vSwitch
 * bridge or carries several VLANs. `input` and `output` are the domain before and after the resolvers ran.
 */
export function missingBridgeOptions(
  input: Element,
  output: Element,
  options: readonly BridgeOption[],
): string[] {
  const [advised, resolved] = [bridgeOptions(input), findAll(output, 'devices/interface')];
  const missing = findAll(input, 'devices/interface').flatMap((nic, index) => {
    const hasBridge = resolved[index]?.attributes.get('type') === 'bridge';
    const isUsable = hasBridge && !find(nic, 'virtualport') && !find(nic, 'vlan');
    return isUsable || !isReplaceable(nic) || optionFor(nic, index, options) ? [] : (advised[index] ?? []);
  });
  return [...new Set(missing)].map((option, index, all) =>
    all.length > 1 ? `${option}${index + 1}` : option,
  );
}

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
    const nics = findAll(domain, 'devices/interface');
    warnOfJoins(nics, options, result);
    for (const [index, nic] of nics.entries()) {
      const option = optionFor(nic, index, options);
      if (!option) continue;
      unused.delete(option);
      const name = attributeAt(nic, 'source', 'network');
      const network = name === undefined ? undefined : await attempt(host.libvirt('network', name));
      if (network && !(network instanceof AgentError)) inheritPortSettings(network, nic);
      connect(nic, option.bridge);
      const before = `'${nic.attributes.get('type') ?? ''}' ('${quote(networkNames(nic, index)[0])}')`;
      result.changed(nic, `connected the interface of type ${before} to bridge ${option.bridge}`);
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
  const advised = bridgeOptions(domain);
  for (const [index, nic] of findAll(domain, 'devices/interface').entries()) {
    if (nic.attributes.get('type') !== 'network') continue;
    const advice = bridgeAdvice(advised[index] ?? 'NAME');
    const name = attributeAt(nic, 'source', 'network') ?? '';
    const subject = `network '${quote(name)}'`;
    const found = bridgeOf(await attempt(host.libvirt('network', name)), nic);
    if ('problem' in found) {
      result.failed(nic, 'libvirt-network', `${subject} ${found.problem}; run ${advice}`);
      continue;
    }
    connect(nic, found.bridge);
    result.changed(nic, `resolved ${subject} to bridge ${quote(found.bridge)}`);
    if (found.mode !== 'bridge')
      result.notice(
        nic,
        `${subject} (${found.mode}) is local to each host, so connections through it do not survive a failover; ` +
          `to keep them, use a bridge on a LAN that all nodes share (${advice})`,
      );
  }
};
