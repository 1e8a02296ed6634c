// Measures the network path to a peer's sync address.
import { execa } from 'execa';
import * as v from 'valibot';
import { limits } from '../common/limits.js';

export interface LinkMeasurement {
  /** The MTU of the route, or else of its interface. Undefined if there is no route. */
  readonly mtu: number | undefined;
  /** The shortest round trip of a small packet. Undefined without a reply. */
  readonly round_trip_ms: number | undefined;
  /** Whether a packet of the full MTU got a reply. */
  readonly carries_mtu: boolean;
  readonly has_ping: boolean;
  /** The interface below the route, if there is only one. */
  readonly only_interface?: string | undefined;
}

const run = (program: string, ...args: string[]) =>
  execa(program, args, {
    reject: false,
    stdin: 'ignore',
    env: { LC_ALL: 'C' },
    timeout: limits.host_probe_ms,
  });

const withMtu = v.object({ mtu: v.optional(v.number()) });
const name = v.optional(v.nullable(v.string()));
const entry = v.object({
  ...withMtu.entries,
  ...{ dev: name, ifname: name, master: name, link: name },
  metrics: v.optional(v.array(withMtu)),
});
type Entry = v.InferOutput<typeof entry>;

async function ip(...args: string[]): Promise<Entry[]> {
  const output = v.pipe(v.string(), v.parseJson(), v.array(entry));
  const parsed = v.safeParse(output, (await run('ip', '-json', ...args)).stdout);
  return parsed.success ? parsed.output : [];
}

/** The interfaces at the bottom of a stack of VLAN devices, bridges and bonds. Pure. */
export function lowestInterfaces(links: readonly Entry[], top: string): string[] {
  const found = new Set([top]);
  const lowest: string[] = [];
  for (const device of found) {
    const parent = links.find(({ ifname }) => ifname === device)?.link;
    const members = links.flatMap(({ ifname, master }) => (master === device && ifname ? [ifname] : []));
    // The two ends of a veth pair name each other.
    const below = [...members, ...(parent ? [parent] : [])].filter((one) => !found.has(one));
    if (below.length === 0) lowest.push(device);
    for (const one of below) found.add(one);
  }
  return lowest;
}

async function routeTo(address: string): Promise<Pick<LinkMeasurement, 'mtu' | 'only_interface'>> {
  const [[route], links] = await Promise.all([ip('route', 'get', address), ip('link', 'show')]);
  if (!route?.dev) return { mtu: undefined };
  const lowest = lowestInterfaces(links, route.dev);
  return {
    mtu: route.metrics?.[0]?.mtu ?? links.find(({ ifname }) => ifname === route.dev)?.mtu,
    only_interface: lowest.length === 1 ? lowest[0] : undefined,
  };
}

/** The ICMP header and the IP header. */
const headerBytes = (address: string) => (address.includes(':') ? 48 : 28);

/** Sends six echo requests. Never throws. @param address an IP address */
export async function measureLink(address: string): Promise<LinkMeasurement> {
  const { mtu, only_interface } = await routeTo(address);
  const ping = (...args: string[]) =>
    run('ping', '-n', '-q', '-c', '3', '-i', '0.2', '-W', '1', ...args, address);
  const [small, large] = await Promise.all([
    ping(),
    mtu === undefined
      ? undefined
      : ping('-M', 'do', '-s', String(Math.min(mtu, 65_535) - headerBytes(address))),
  ]);
  const shortest = /min\/avg\S* = ([\d.]+)\//.exec(small.stdout)?.[1];
  return {
    mtu,
    only_interface,
    round_trip_ms: shortest === undefined ? undefined : Number(shortest),
    carries_mtu: large?.exitCode === 0,
    has_ping: small.code !== 'ENOENT',
  };
}
