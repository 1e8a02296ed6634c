import type { Hazard } from '../pacemaker/hazards.js';
import { quorumHazard, type QuorumVotes } from '../pacemaker/quorum-votes.js';
import type { CorosyncSettings } from './corosync.js';
import { and, seconds, type DoctorEvidence, type Finding } from './finding.js';
import type { ClusterSettings } from './settings.js';

const CONF = 'in the quorum section of /etc/corosync/corosync.conf, on every node';

export const SBD_NEEDS_VOTE: Hazard = {
  reason:
    'SBD has no disk and the cluster has only two votes: when one node fails, SBD resets the surviving node too, and the guest is lost',
  // pcs has turned auto_tie_breaker on, and removes it only in a stopped cluster. With the default sync_timeout, sbd would not start.
  next_step:
    'shut the guests down and stop the cluster, then run: pcs quorum device add timeout=3000 sync_timeout=4000 model net host=THIRD-HOST algorithm=ffsplit; then start the cluster, and run kemari doctor again',
};

/** Checks the quorum settings and the redundancy of the Corosync links. */
export function examineQuorum({ settings, corosync, votes, sync }: DoctorEvidence): readonly Finding[] {
  if (corosync) return [...examineVotes(settings, corosync, votes), ...examineLinks(corosync, sync)];
  return [
    {
      about: 'quorum',
      verdict: 'weak',
      says: 'failed to read the Corosync configuration: quorum and links were not checked',
      remedy: 'run corosync-cmapctl as root on this node to see the error',
    },
  ];
}

function examineVotes(
  settings: ClusterSettings,
  corosync: CorosyncSettings,
  current: QuorumVotes | undefined,
): readonly Finding[] {
  const { nodes, no_quorum_policy, diskless } = settings;
  const isPair = nodes.length === 2 && !corosync.qdevice;
  const wrong: Omit<Finding, 'about' | 'verdict'>[] = [];
  if (nodes.length < 2)
    wrong.push({
      says: 'the cluster has only one node: a replica needs a second node',
      remedy: 'pcs cluster node add NODE',
    });
  if (no_quorum_policy === 'ignore')
    wrong.push({
      says: 'no-quorum-policy is ignore: an isolated node fences the other nodes and takes over their resources',
      remedy: 'pcs property set no-quorum-policy=freeze',
    });
  if (isPair && !diskless && !corosync.two_node)
    wrong.push({
      says: 'two_node is not set: if one node fails, the other loses quorum and cannot promote its replica',
      remedy: `set two_node: 1 ${CONF}, then run: pcs cluster reload corosync`,
    });
  if (isPair && corosync.two_node && !corosync.wait_for_all)
    wrong.push({
      says: 'wait_for_all is off: during a network partition, the nodes can fence each other in a loop',
      remedy: `set wait_for_all: 1 ${CONF}; it takes effect when Corosync next starts`,
    });
  if (isPair && diskless) wrong.push({ says: SBD_NEEDS_VOTE.reason, remedy: SBD_NEEDS_VOTE.next_step });
  const hazard = current && quorumHazard(current, corosync.qdevice);
  if (hazard && wrong.length === 0) wrong.push({ says: hazard.reason, remedy: hazard.next_step });
  if (wrong.length > 0) return wrong.map((one) => ({ about: 'quorum', verdict: 'bad', ...one }));
  const votes = `${nodes.length} nodes${corosync.qdevice ? ' and a quorum device' : ''}`;
  const { detection_ms } = corosync;
  const after =
    detection_ms === undefined ? '' : `; a node failure is detected after ${seconds(detection_ms)}`;
  return [
    { about: 'quorum', verdict: 'good', says: `${votes}${isPair ? ', two_node, wait_for_all' : ''}${after}` },
  ];
}

function examineLinks({ links }: CorosyncSettings, sync: ReadonlySet<string>): readonly Finding[] {
  const shared = links.flat().filter((address) => sync.has(address));
  // The lowest number of links without checkpoint traffic on any node.
  const own = Math.min(...links.map((addresses) => addresses.filter((one) => !sync.has(one)).length));
  const total = Math.min(...links.map((addresses) => addresses.length));
  if (total < 2)
    return [
      {
        about: 'links',
        verdict: 'weak',
        says: `Corosync has one link: if its cable or switch fails, a healthy node is fenced${shared.length > 0 ? '. Checkpoints share this link' : ''}`,
        remedy: 'add a link on another network: pcs cluster link add NODE=ADDRESS NODE=ADDRESS',
      },
    ];
  if (own < 1)
    return [
      {
        about: 'links',
        verdict: 'weak',
        says: `all Corosync links also carry checkpoints (${and(shared)}): a busy guest can delay cluster traffic`,
        remedy:
          "give each VM a dedicated network: pcs resource update VM sync_address='NODE1:ADDRESS;NODE2:ADDRESS'",
      },
    ];
  return [
    {
      about: 'links',
      verdict: 'good',
      says: `Corosync has ${total} links, ${own} of them without checkpoints`,
    },
  ];
}
