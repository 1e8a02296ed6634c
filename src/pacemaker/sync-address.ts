// Parses the parameters sync_address and witness, and the kemari-sync-address node attribute.
import { BlockList, isIP, isIPv4, isIPv6 } from 'node:net';
import { listEntries, refused, type Kind } from './parameter-kinds.js';

export const SYNC_ADDRESS_ATTRIBUTE = 'kemari-sync-address';

export interface SyncAddress {
  /** An IP address or a host name. */
  readonly address: string;
  /** Overrides the resource's port on this node. */
  readonly port: number | undefined;
}

/** Addresses by node name. */
export type SyncAddresses = ReadonlyMap<string, SyncAddress>;

function isHostName(text: string): boolean {
  const labels = text.replace(/\.$/, '').split('.');
  // The resolver would read a mistyped address such as 10.0.1 as a number.
  if (text.length > 253 || /^(?:\d+|0x[\da-f]+)$/i.test(labels.at(-1) ?? '')) return false;
  return labels.every((label) => /^\w[\w-]{0,62}$/.test(label));
}

/** Matches every spelling of 0.0.0.0 and ::. A node can listen there, but its peers cannot connect. */
export function isWildcard(address: string): boolean {
  const family = isIP(address);
  const wildcards = new BlockList();
  wildcards.addAddress('0.0.0.0', 'ipv4');
  wildcards.addAddress('::', 'ipv6');
  return family !== 0 && wildcards.check(address, family === 4 ? 'ipv4' : 'ipv6');
}

/** Parses `10.0.0.1`, `fd00::1` or `n1-sync`, or with a port `10.0.0.1:7900`, `[fd00::1]:7900` or `n1-sync:7900`. */
export function parseSyncAddress(input: string): SyncAddress | undefined {
  const text = input.trim();
  if (isIP(text) !== 0) return { address: text, port: undefined };
  const [, bracketed, plain = '', digits] =
    /^(?:\[([\da-f:.]+)\]|([\w.-]+))(?::(\d{1,5}))?$/i.exec(text) ?? [];
  const port = digits === undefined ? undefined : Number(digits);
  if (port !== undefined && (port < 1 || port > 65_535)) return undefined;
  const isValid = bracketed === undefined ? isIPv4(plain) || isHostName(plain) : isIPv6(bracketed);
  return isValid ? { address: bracketed ?? plain, port } : undefined;
}

const EXAMPLE = '"n1:10.0.0.1;n2:10.0.0.2"';

/** Nodes and their addresses, in the syntax of Pacemaker's pcmk_host_map. */
export const syncAddresses: Kind<SyncAddresses | undefined> = {
  type: 'string',
  parse(text) {
    const entries = listEntries(text);
    if (entries.length === 0) return { value: undefined };
    const found = new Map<string, SyncAddress>();
    for (const entry of entries) {
      const [, node, rest = ''] = /^([A-Za-z0-9][\w.-]{0,254})[:=](.+)$/.exec(entry) ?? [];
      const parsed = parseSyncAddress(rest);
      if (node === undefined || parsed === undefined)
        return refused(`nodes and addresses such as ${EXAMPLE}`, entry);
      if (isWildcard(parsed.address))
        return {
          error: `gives ${node} the wildcard address ${parsed.address}: use an address that the other nodes can reach`,
        };
      if (found.has(node)) return { error: `names ${node} twice: remove one` };
      found.set(node, parsed);
    }
    return found.size >= 2
      ? { value: found }
      : refused(`a list of at least two nodes, such as ${EXAMPLE}`, text);
  },
};

/** Corosync supports 32 nodes, and a quorum device. */
const WITNESS_HOSTS_MAX = 33;

export const witnessHosts: Kind<readonly SyncAddress[]> = {
  type: 'string',
  noun: `up to ${WITNESS_HOSTS_MAX} hosts`,
  parse(text) {
    const value: SyncAddress[] = [];
    for (const entry of text.split(/[;,\s]+/).filter((one) => one !== '')) {
      const parsed = parseSyncAddress(entry);
      if (!parsed || isWildcard(parsed.address))
        return refused('hosts such as "qnetd.example.org" or "n1 n2 n3:7899"', entry);
      value.push(parsed);
    }
    return value.length <= WITNESS_HOSTS_MAX
      ? { value }
      : { error: `names ${value.length} hosts: at most ${WITNESS_HOSTS_MAX} are allowed` };
  },
};
