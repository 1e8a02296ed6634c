// The host side of an interface. The engine reads the same structure (native/src/spec/port.rs).
import * as v from 'valibot';

export const MACVTAP_MODES = ['vepa', 'bridge', 'private', 'passthrough'] as const;

/** The filters that drop something, with the parameter whose value each of them needs. */
export const FILTERS = {
  'clean-traffic': 'IP',
  'clean-traffic-gateway': 'IP GATEWAY_MAC',
  'no-arp-ip-spoofing': 'IP',
  'no-arp-mac-spoofing': '',
  'no-arp-spoofing': 'IP',
  'no-ip-multicast': '',
  'no-ip-spoofing': 'IP',
  'no-ipv6-multicast': '',
  'no-ipv6-spoofing': 'IPV6',
  'no-mac-broadcast': '',
  'no-mac-spoofing': '',
  'no-other-l2-traffic': '',
  'no-other-rarp-traffic': '',
  'qemu-announce-self': '',
  'vdsm-no-mac-spoofing': '',
} as const;
export const FILTER_NAMES = Object.keys(FILTERS) as (keyof typeof FILTERS)[];

const addresses = v.optional(v.array(v.string()));
const rateLimit = v.strictObject({
  average_bytes_per_s: v.number(),
  peak_bytes_per_s: v.optional(v.number()),
  burst_bytes: v.optional(v.number()),
});

/** Everything beyond a plain port of a Linux bridge. */
export const port = v.strictObject({
  macvtap: v.optional(v.strictObject({ device: v.string(), mode: v.picklist(MACVTAP_MODES) })),
  openvswitch: v.optional(
    v.strictObject({ interface_id: v.optional(v.string()), profile_id: v.optional(v.string()) }),
  ),
  /** The guest receives the VLANs in `tagged` with a tag. Its untagged frames belong to `native`. */
  vlan: v.optional(v.strictObject({ tagged: v.array(v.number()), native: v.optional(v.number()) })),
  isolated: v.optional(v.literal(true)),
  filter: v.optional(
    v.strictObject({
      name: v.picklist(FILTER_NAMES),
      mac: addresses,
      ip: addresses,
      ipv6: addresses,
      gateway_mac: addresses,
    }),
  ),
  inbound: v.optional(rateLimit),
  outbound: v.optional(rateLimit),
});
export type Port = v.InferOutput<typeof port>;
export type RateLimit = v.InferOutput<typeof rateLimit>;
