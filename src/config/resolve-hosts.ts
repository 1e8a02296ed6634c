import { isIP } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { AgentError, messageOf, systemCodeOf, type ErrorCode } from '../common/error.js';
import { limits } from '../common/limits.js';
import { lookUpHost } from '../host/look-up.js';
import { isWildcard, type SyncAddress, type SyncAddresses } from '../pacemaker/sync-address.js';

type Resolver = (name: string) => Promise<{ readonly address: string }>;

/** A host name has no address at the moment. `resolved` has the addresses of the other nodes. */
export class UnresolvedNameError extends AgentError {
  resolved: SyncAddresses = new Map();
}

/** Inserts the suffix before the first period, as ocf:heartbeat:VirtualDomain does. */
export function hostNameOf(node: string, suffix: string): string {
  return node.replace(/^[^.]+/, (first) => `${first}${suffix}`);
}

/** Resolves the host names that migration_network_suffix produces, each to its first address. @throws AgentError as `resolveHosts` */
export function lookUpNodes(
  nodes: readonly string[],
  suffix: string,
  resolve: Resolver = resolveFirst,
  timeout_ms?: number,
): Promise<SyncAddresses> {
  const hosts = new Map(nodes.map((node) => [node, { address: hostNameOf(node, suffix), port: undefined }]));
  return resolveHosts(hosts, resolve, timeout_ms);
}

/** Picks one of a host's addresses regardless of the resolver's order, so that all nodes pick the same one. Prefers IPv4. */
export function preferredAddress(addresses: readonly string[]): string | undefined {
  return addresses
    .toSorted()
    .sort((a, b) => Number(isLocalOnly(a)) - Number(isLocalOnly(b)) || isIP(a) - isIP(b))[0];
}

async function resolveFirst(name: string): ReturnType<Resolver> {
  return { address: (await lookUpHost(name))[0] ?? '' };
}

async function resolvePreferred(name: string): ReturnType<Resolver> {
  return { address: preferredAddress(await lookUpHost(name)) ?? '' };
}

/**
 * Replaces host names with IP addresses.
 *
 * @throws UnresolvedNameError, or AgentError for a local address. bad-config: a name has no address that other nodes can reach; unavailable: the resolver does not answer
 */
export async function resolveHosts(
  hosts: SyncAddresses,
  resolve: Resolver = resolvePreferred,
  timeout_ms: number = limits.look_up_ms,
): Promise<SyncAddresses> {
  const lookups = [...hosts].map(async ([node, { address: name, port }]): Promise<[string, SyncAddress]> => {
    if (isIP(name) !== 0) return [node, { address: name, port }];
    const message = (what: string) => `the host name ${name} (node ${node}) ${what}: fix /etc/hosts or DNS`;
    const failure = (what: string, code: ErrorCode, cause?: unknown): AgentError =>
      new UnresolvedNameError(code, message(what), { cause });
    const answer = await Promise.race([
      resolve(name).catch((error: unknown) => {
        const reason =
          error instanceof AgentError ? error.message : (systemCodeOf(error) ?? messageOf(error));
        // Other errors may be temporary: getaddrinfo(3) returns EAI_AGAIN while the name server is down.
        throw failure(
          `cannot be resolved (${reason})`,
          reason === 'ENOTFOUND' ? 'bad-config' : 'unavailable',
          error,
        );
      }),
      sleep(timeout_ms, undefined, { ref: false }),
    ]);
    if (answer === undefined) throw failure(`was not resolved within ${timeout_ms} ms`, 'unavailable');
    if (isLocalOnly(answer.address))
      throw new AgentError('bad-config', message(`resolves to the local address ${answer.address}`));
    return [node, { address: answer.address, port }];
  });
  // Wait for all lookups, so that the reported error does not depend on timing.
  const outcomes = await Promise.allSettled(lookups);
  const resolved = new Map(outcomes.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : [])));
  const failed = outcomes.find((one) => one.status === 'rejected');
  if (!failed) return resolved;
  if (failed.reason instanceof UnresolvedNameError) failed.reason.resolved = resolved;
  throw failed.reason;
}

function isLocalOnly(address: string): boolean {
  return /^(?:127\.|::1$|fe80:)/.test(address) || isWildcard(address);
}
