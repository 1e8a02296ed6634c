import type { Port } from '../domain/port.js';
import type { NetworkInterface } from '../domain/vm.js';

function describeVlan({ tagged, native }: NonNullable<Port['vlan']>): string {
  if (tagged.length === 0) return `VLAN ${native ?? ''}`;
  return `VLAN trunk ${tagged.join(' ')}${native === undefined ? '' : ` with native VLAN ${native}`}`;
}

/** One line for `kemari check-config`. */
export function describeInterface({
  mac,
  bridge = '',
  tap,
  model,
  mtu,
  port = {},
}: NetworkInterface): string {
  const { macvtap, openvswitch, vlan, isolated, filter, inbound, outbound } = port;
  const parts = [
    mac,
    model,
    macvtap
      ? `macvtap on ${macvtap.device} (${macvtap.mode})`
      : `${openvswitch ? 'Open vSwitch ' : ''}bridge ${bridge}`,
    tap && `TAP ${tap}`,
    mtu && `MTU ${mtu}`,
    vlan && describeVlan(vlan),
    isolated && 'isolated',
    filter && `filter ${filter.name}`,
    inbound && `inbound ${inbound.average_bytes_per_s / 1000} kB/s`,
    outbound && `outbound ${outbound.average_bytes_per_s / 1000} kB/s`,
  ];
  return parts.filter(Boolean).join(', ');
}
