// Checks what the interfaces of a VM need on this host besides Linux bridges.
import { AgentError } from '../common/error.js';
import type { NetworkInterface, Vm } from '../domain/vm.js';
import type { HostProbes } from '../host/probes.js';
import { attempt } from '../resolve/resolution.js';

export function linuxBridgesOf({ interfaces }: Vm): string[] {
  return [...new Set(interfaces.flatMap(({ bridge, port }) => (port?.openvswitch ? [] : (bridge ?? []))))];
}

async function deviceProblem(
  { bridge = '', port = {} }: NetworkInterface,
  host: HostProbes,
): Promise<string[]> {
  const link = async (wanted: string) => (await host.links()).find(({ name }) => name === wanted);
  if (port.macvtap) {
    const { device } = port.macvtap;
    return (await link(device))
      ? []
      : [`this host has no interface ${device}: create it or name another in <source dev>`];
  }
  if (port.openvswitch) {
    const isPresent = (await host.openvswitchBridges()).includes(bridge);
    return isPresent
      ? []
      : [`this host has no Open vSwitch bridge ${bridge}: create it or name another in <interface>`];
  }
  return port.vlan && (await link(bridge))?.filters_vlans === false
    ? [`${bridge} ignores VLANs: run ip link set ${bridge} type bridge vlan_filtering 1`]
    : [];
}

/** One message for each device or tool that this host lacks. Plain ports need no probe. */
export async function missingForPorts({ interfaces }: Vm, host: HostProbes): Promise<string[]> {
  const probes = interfaces.map((nic) => deviceProblem(nic, host));
  // A rate limit may need nftables too, but the guest runs without the limit.
  if (interfaces.some(({ port }) => port?.filter)) probes.push(host.nftables().then(() => []));
  const results = await Promise.all(probes.map(attempt));
  return [...new Set(results.flatMap((result) => (result instanceof AgentError ? result.message : result)))];
}
