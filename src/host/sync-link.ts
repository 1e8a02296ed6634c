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
}

const run = (program: string, ...args: string[]) =>
  execa(program, args, {
    reject: false,
    stdin: 'ignore',
    env: { LC_ALL: 'C' },
    timeout: limits.host_probe_ms,
  });

const withMtu = v.object({ mtu: v.optional(v.number()) });
const ipOutput = v.pipe(
  v.string(),
  v.parseJson(),
  v.array(
    v.object({ ...withMtu.entries, dev: v.optional(v.string()), metrics: v.optional(v.array(withMtu)) }),
  ),
);

async function ip(...args: string[]) {
  const parsed = v.safeParse(ipOutput, (await run('ip', '-json', ...args)).stdout);
  return parsed.success ? parsed.output[0] : undefined;
}

async function mtuTo(address: string): Promise<number | undefined> {
  const route = await ip('route', 'get', address);
  if (route?.dev === undefined) return undefined;
  return route.metrics?.[0]?.mtu ?? (await ip('link', 'show', 'dev', route.dev))?.mtu;
}

/** The ICMP header and the IP header. */
const headerBytes = (address: string) => (address.includes(':') ? 48 : 28);

/** Sends six echo requests. Never throws. @param address an IP address */
export async function measureLink(address: string): Promise<LinkMeasurement> {
  const mtu = await mtuTo(address);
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
    round_trip_ms: shortest === undefined ? undefined : Number(shortest),
    carries_mtu: large?.exitCode === 0,
    has_ping: small.code !== 'ENOENT',
  };
}
