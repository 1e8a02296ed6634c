import { readFile } from 'node:fs/promises';
import { BlockList, isIPv4 } from 'node:net';

/** The local address and port of a socket in state 0A (TCP_LISTEN). See proc_net(5). */
const LISTENER = /^ *\d+: ([\dA-F]{8}|[\dA-F]{32}):([\dA-F]{4}) \S+ 0A /gm;

/**
 * Lists the TCP ports that have a listener on this IP address or on a wildcard address.
 * A trial bind is not an option: it could take the port from an engine that is starting at the same moment.
 */
export async function listeningPorts(address: string): Promise<number[]> {
  const conflicting = new BlockList();
  for (const one of [address, '0.0.0.0', '::']) conflicting.addAddress(one, familyOf(one));
  const ipv4 = await readFile('/proc/net/tcp', 'utf8');
  // This file does not exist if IPv6 is disabled.
  const ipv6 = await readFile('/proc/net/tcp6', 'utf8').catch(() => '');
  const ports = [...(ipv4 + ipv6).matchAll(LISTENER)].flatMap(([, hex = '', port = '']) => {
    const local = decodeAddress(hex);
    return conflicting.check(local, familyOf(local)) ? [Number.parseInt(port, 16)] : [];
  });
  return [...new Set(ports)];
}

function familyOf(address: string): 'ipv4' | 'ipv6' {
  return isIPv4(address) ? 'ipv4' : 'ipv6';
}

/** The kernel prints 32-bit words in host byte order, which is little-endian on x86-64. */
function decodeAddress(hex: string): string {
  const bytes = Buffer.from(hex, 'hex').swap32();
  return bytes.length === 4 ? bytes.join('.') : bytes.toString('hex').replaceAll(/(.{4})(?!$)/g, '$1:');
}
