// Turns the parameter `witness` into addresses and a key, and finds the witnesses that answer.
import { messageOf } from '../../common/error.js';
import type { NodeReader } from '../../config/sync-addresses.js';
import { nodeNamesById } from '../../pacemaker/cib.js';
import { parseCmap } from '../../pacemaker/corosync-links.js';
import type { ParameterValues } from '../../pacemaker/parameters.js';
import { cibNodes, corosyncMap } from '../../pacemaker/tools.js';
import type { WitnessClient } from '../../witness/client.js';
import { findWitnessHosts, votersOf, type Voter, type WitnessHost } from '../../witness/hosts.js';
import { readWitnessKey, witnessKeyPath, type WitnessKey } from '../../witness/key.js';
import { canTie, topologyObstacle } from '../../witness/topology.js';
import { readDisklessSbd, timerProblem } from './self-fencing.js';

export interface UsableSettings {
  readonly key: WitnessKey;
  readonly hosts: readonly WitnessHost[];
  /** The entries that name no voter. */
  readonly unusable: readonly string[];
  readonly voters: readonly Voter[];
  /** See `tie-break.ts`. */
  readonly needs_tie_break: boolean;
  /** See `self-fencing.ts`. */
  readonly needs_device_vote: boolean;
}

/** `problem` says why no witness can be used, and what to do. An unprotected guest may still need the tie-break. */
export type WitnessSettings =
  UsableSettings | { readonly problem: string; readonly needs_tie_break?: boolean };

/** @throws AgentError if the cluster does not answer */
export async function readWitnessSettings(
  values: Pick<ParameterValues, 'witness' | 'key'>,
  readNodes: NodeReader = cibNodes,
): Promise<WitnessSettings> {
  const key = await readWitnessKey(witnessKeyPath(values.key)).catch(messageOf);
  if (typeof key === 'string') return { problem: key };
  const [cmap, nodes, sbd] = await Promise.all([
    corosyncMap().then(parseCmap),
    readNodes(),
    readDisklessSbd(),
  ]);
  const voters = votersOf(cmap, nodeNamesById(nodes));
  const count = voters.filter(({ is_node }) => is_node).length;
  const obstacle = topologyObstacle(cmap, count);
  // Under SBD, a new quorum device with the default timeouts would reset the nodes.
  if (obstacle) return { problem: `${obstacle.reason}: ${sbd ? 'run kemari tune' : obstacle.next_step}` };
  const needs_tie_break = canTie(cmap, count);
  const problem = sbd && timerProblem(cmap, sbd);
  if (problem !== undefined) return { problem, needs_tie_break };
  const needs_device_vote = sbd !== undefined && voters.some(({ is_node }) => !is_node);
  return {
    key,
    voters,
    needs_tie_break,
    needs_device_vote,
    ...(await findWitnessHosts(values.witness, voters)),
  };
}

/** Whether `me` and these hosts have most of the votes. A partition without them cannot fence `me`. Pure. */
export function isMajority(
  voters: readonly Voter[],
  me: string,
  hosts: readonly Pick<Voter, 'name'>[],
): boolean {
  const sum = (some: readonly Voter[]) => some.reduce((total, { votes }) => total + votes, 0);
  const reached = voters.filter(({ name }) => name === me || hosts.some((host) => host.name === name));
  return 2 * sum(reached) > sum(voters);
}

/**
 * The hosts that may issue a ticket. With a quorum device, that is only its host. A node's witness could grant the guest
 * to one site while the device votes for the other. Pure.
 */
export function issuersOf({
  hosts,
  voters,
}: Pick<UsableSettings, 'hosts' | 'voters'>): readonly WitnessHost[] {
  const device = voters.find(({ is_node }) => !is_node);
  return hosts.filter(({ name }) => name === (device?.name ?? name));
}

export function silentWitness({ name, port }: Pick<WitnessHost, 'name' | 'port'>): string {
  return `the witness on ${name} does not answer: give it this cluster's witness.key, open UDP port ${port}, and restart kemari-witness there`;
}

/** @returns the first issuer outside the pair that answers, or why the pair cannot use one */
export async function chooseWitness(
  client: WitnessClient,
  { key, hosts, unusable, voters }: UsableSettings,
  [me, peer]: readonly [string, string],
): Promise<WitnessHost | string> {
  const third = hosts.filter(({ name }) => name !== me && name !== peer);
  const issuers = issuersOf({ hosts: third, voters });
  if (issuers.length === 0 || !isMajority(voters, me, third)) {
    const others = voters.filter(({ name }) => name !== me && name !== peer);
    const what =
      unusable.length > 0
        ? `${unusable.join(' and ')} is not a known host with a vote`
        : 'the parameter witness lacks hosts that have a vote';
    const names = (others.some(({ is_node }) => is_node) ? voters : others).map(({ name }) => name);
    return `${what}: set witness="${names.join(' ')}"`;
  }
  const answers = await Promise.all(third.map((host) => client.ping(host, key)));
  const answering = third.filter((_, index) => answers[index]);
  const issuer = issuers.find((host) => answering.includes(host));
  if (issuer && isMajority(voters, me, answering)) return issuer;
  const silent = [...issuers, ...third].find((host) => !answering.includes(host));
  return silent
    ? silentWitness(silent)
    : 'no host outside the pair runs a witness: add one to the parameter witness';
}

/**
 * Whether this node reaches most of the votes now. Returns as soon as enough witnesses have answered.
 * @param isMember whether a node is in this node's Corosync membership. The witness of another node has no vote to give.
 */
export function reachesMajority(
  client: WitnessClient,
  { key, hosts, voters }: UsableSettings,
  { me, host, peer }: { readonly me: string; readonly host: string; readonly peer: string },
  isMember: (id: number) => boolean,
): Promise<boolean> {
  const counts = (name: string) =>
    voters.some((one) => one.name === name && (!one.is_node || isMember(one.id)));
  const reached = counts(host) ? [{ name: host }] : [];
  if (isMajority(voters, me, reached)) return Promise.resolve(true);
  return new Promise((resolve) => {
    const ask = async (other: WitnessHost) => {
      if (await client.ping(other, key)) reached.push(other);
      if (isMajority(voters, me, reached)) resolve(true);
    };
    const others = hosts.filter(({ name }) => counts(name) && ![me, host, peer].includes(name));
    void Promise.all(others.map(ask)).then(() => {
      resolve(false);
    });
  });
}
