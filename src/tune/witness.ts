// Chooses the value of the parameter `witness` from the hosts that answered. Pure.
import { canLoseQuorum } from '../doctor/examine-quorum-loss.js';
import { SBD_NEEDS_VOTE } from '../doctor/examine-quorum.js';
import { topologyObstacle } from '../witness/topology.js';
import type { Advice } from './change.js';
import type { TuneEvidence, WitnessSearch } from './evidence.js';

const AGAIN = 'then run kemari tune again';

/** @returns the hosts, or what the administrator must do to get a witness */
export function chooseWitness(
  { settings, cmap }: TuneEvidence,
  { key_error, answering }: WitnessSearch,
): { readonly hosts: readonly string[] } | Advice {
  const { nodes } = settings;
  const device = cmap.get('quorum.device.net.host');
  // Any two nodes of a larger cluster may come to hold the copies, so each node must run a witness.
  // The device of such a cluster has votes too, and the primary must reach most of all votes.
  const needed = [...[device ?? []].flat(), ...(nodes.length > 2 ? nodes : [])];
  // The usual command for a quorum device would make sbd reset both nodes.
  const needs_vote = settings.diskless && !canLoseQuorum(settings, device !== undefined);
  const obstacle = needs_vote ? SBD_NEEDS_VOTE : topologyObstacle(cmap, nodes.length);
  if (obstacle) return { refused: 'witness', ...obstacle };
  const start = (hosts: readonly string[]) =>
    `on ${hosts.join(' and ')}, run: systemctl enable kemari-witness && systemctl restart kemari-witness; ${AGAIN}`;
  if (key_error !== undefined)
    return {
      reason: `no witness can be used: ${key_error}`,
      next_step: `copy one witness key to all nodes${device === undefined ? '' : `, and to ${device} as /etc/kemari/witness.d/CLUSTER.key`}; ${start(needed)}`,
    };
  const silent = needed.filter((host) => !answering.includes(host));
  if (silent.length === 0) return { hosts: needed };
  return {
    reason: `no witness answers on ${silent.join(' and ')}`,
    next_step: `check the witness key there and UDP port 7899 in the firewall; ${start(silent)}`,
  };
}
