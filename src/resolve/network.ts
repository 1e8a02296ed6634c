import { AgentError, quote } from '../common/error.js';
import { shellWord } from '../common/shell-word.js';
import { attributeAt, find, findAll, type Element } from '../common/xml.js';
import { bridgeAdvice, bridgeOptions, networkNames } from '../domain/network-name.js';
import { MACVTAP_MODES } from '../domain/port.js';
import { inheritPortSettings } from './port-settings.js';
import { attempt, type Resolver } from './resolution.js';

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

/** A guest such as a firewall relies on the separation of its networks. `input` is the domain before the resolvers ran. */
export function warnOfJoins(input: Element, options: readonly BridgeOption[]): Resolver {
  return (output, result) => {
    const resolved = findAll(output, 'devices/interface');
    const ports = findAll(input, 'devices/interface').map((nic, index) => {
      const now = resolved[index] ?? nic;
      return {
        nic,
        network: networkNames(nic, index)[0],
        bridge: attributeAt(now, 'source', 'bridge'),
        vlans: findAll(now, 'vlan/tag')
          .map(({ attributes }) => attributes.get('id'))
          .join(),
      };
    });
    for (const port of ports.filter((one) => options.some(({ bridge }) => bridge === one.bridge))) {
      const joined = ports.filter(({ bridge, vlans }) => bridge === port.bridge && vlans === port.vlans);
      const networks = [...new Set(joined.map(({ network }) => quote(network)))];
      if (joined[0] !== port || networks.length < 2) continue;
      const advice = networks.map((network, index) => `--bridge ${shellWord(`${network}=NAME${index + 1}`)}`);
      result.warn(
        port.nic,
        `--bridge joins the separate networks ${networks.join(' and ')} on bridge ${port.bridge ?? ''}; to keep them apart, use ${advice.join(' ')}`,
      );
    }
  };
}

/**
 * The `--bridge` values that another import needs. A macvtap interface gets one only beside another, so that the advice
 * names every network that a plain `--bridge NAME` would join. `input` and `output` are the domain before and after the
 * resolvers ran.
 */
export function missingBridgeOptions(
  input: Element,
  output: Element,
  options: readonly BridgeOption[],
): string[] {
  const [advised, resolved] = [bridgeOptions(input), findAll(output, 'devices/interface')];
  const unbridged = findAll(input, 'devices/interface').flatMap((nic, index) => {
    const type = resolved[index]?.attributes.get('type');
    const isSettled = type === 'bridge' || !isReplaceable(nic) || optionFor(nic, index, options);
    return isSettled ? [] : [{ type, option: advised[index] ?? 'NAME' }];
  });
  const missing = unbridged.every(({ type }) => type === 'direct')
    ? []
    : unbridged.map(({ option }) => option);
  return [...new Set(missing)].map((option, index, all) =>
    all.length > 1 ? `${option}${index + 1}` : option,
  );
}

function connect(
  nic: Element,
  type: 'bridge' | 'direct',
  attributes: Readonly<Record<string, string>>,
): void {
  // These belong to the old back end. libvirt names a macvtap device in <target>.
  if (!['network', 'bridge'].includes(nic.attributes.get('type') ?? ''))
    for (const name of ['target', 'backend']) find(nic, name)?.remove();
  nic.setAttribute('type', type);
  const source = find(nic, 'source') ?? nic.addChild('source', 'mac');
  for (const name of source.attributes.keys()) source.removeAttribute(name);
  source.setText('');
  for (const [name, value] of Object.entries(attributes)) source.setAttribute(name, value);
}

/** Applies the `--bridge` options. */
export function assignBridges(options: readonly BridgeOption[]): Resolver {
  return async (domain, result, host) => {
    const unused = new Set(options);
    const nics = findAll(domain, 'devices/interface');
    for (const [index, nic] of nics.entries()) {
      const option = optionFor(nic, index, options);
      if (!option) continue;
      unused.delete(option);
      const name = attributeAt(nic, 'source', 'network');
      const network = name === undefined ? undefined : await attempt(host.libvirt('network', name));
      if (network && !(network instanceof AgentError)) inheritPortSettings(network, nic);
      else if (attributeAt(nic, 'source', 'portgroup') && !find(nic, 'vlan'))
        result.warn(
          nic,
          `the settings of port group ${quote(networkNames(nic, index)[0])} are unavailable on this host; if it has a VLAN, add <vlan> to the interface`,
        );
      connect(nic, 'bridge', { bridge: option.bridge });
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

type Lookup =
  | { readonly bridge: string; readonly mode: string }
  | { readonly dev: string; readonly mode: string }
  | { readonly problem: string };

/** libvirt picks one of several devices at each start, but all nodes must know the device in advance. */
function macvtapOf(forward: Element): Lookup | undefined {
  const mode = MACVTAP_MODES.find((one) => one === forward.attributes.get('mode'));
  const devices = [forward, ...findAll(forward, 'interface')].flatMap(
    ({ attributes }) => attributes.get('dev') ?? [],
  );
  const [dev, ...others] = new Set(devices);
  if (mode === undefined || dev === undefined) return undefined;
  return others.length === 0 ? { dev, mode } : { problem: 'has several host interfaces' };
}

function lookUp(network: Element | AgentError | undefined, nic: Element): Lookup {
  if (network === undefined || network instanceof AgentError) {
    // A live dump names the bridge. It keeps type='network' only for networks that libvirt itself manages.
    const bridge = attributeAt(nic, 'source', 'bridge');
    if (bridge !== undefined) return { bridge, mode: 'managed by libvirt' };
    return { problem: network ? `is unavailable: ${network.message}` : 'is not defined on this host' };
  }
  const bridge = attributeAt(network, 'bridge', 'name');
  const forward = find(network, 'forward');
  if (bridge === undefined) return (forward && macvtapOf(forward)) ?? { problem: 'has no bridge' };
  const mode = forward ? (forward.attributes.get('mode') ?? 'nat') : 'isolated';
  return { bridge, mode: mode === 'nat' ? 'NAT' : mode };
}

/** Replaces each libvirt network with its bridge or host interface, and its port settings. */
export const resolveNetworks: Resolver = async (domain, result, host) => {
  const advised = bridgeOptions(domain);
  for (const [index, nic] of findAll(domain, 'devices/interface').entries()) {
    if (nic.attributes.get('type') !== 'network') continue;
    const advice = bridgeAdvice(advised[index] ?? 'NAME');
    const name = attributeAt(nic, 'source', 'network') ?? '';
    const subject = `network '${quote(name)}'`;
    const network = await attempt(host.libvirt('network', name));
    const found = lookUp(network, nic);
    if ('problem' in found) {
      result.failed(nic, 'libvirt-network', `${subject} ${found.problem}; run ${advice}`);
      continue;
    }
    if (network && !(network instanceof AgentError)) inheritPortSettings(network, nic);
    if ('dev' in found) {
      connect(nic, 'direct', found);
      result.changed(nic, `resolved ${subject} to a macvtap device on ${quote(found.dev)}`);
      continue;
    }
    connect(nic, 'bridge', { bridge: found.bridge });
    result.changed(nic, `resolved ${subject} to bridge ${quote(found.bridge)}`);
    if (found.mode !== 'bridge')
      result.notice(
        nic,
        `${subject} (${found.mode}) is local to each host, so connections through it do not survive a failover; ` +
          `to keep them, use a bridge on a LAN that all nodes share (${advice})`,
      );
  }
};
