import { fencersElsewhere, fencersOf, seconds, type DoctorEvidence, type Finding } from './finding.js';

const BREAK_TIE =
  'set pcmk_delay_base=2s on one of the two fencing devices, or avoid the race with a third vote: pcs quorum device add model net host=THIRD-HOST algorithm=ffsplit';

/** In a two-node partition, each node tries to fence the other. The guest survives unless both succeed. */
export function examineRace(evidence: DoctorEvidence): readonly Finding[] {
  const { settings, corosync } = evidence;
  // With diskless SBD, the finding about quorum asks for a third vote.
  if (settings.diskless) return [];
  if (settings.nodes.length !== 2 || !settings.fencing || !corosync || corosync.qdevice) return [];
  return [{ about: 'fencing race', ...assessRace(evidence) }];
}

function assessRace(evidence: DoctorEvidence): Omit<Finding, 'about'> {
  const { nodes, vms, devices, priority_delay_ms: delay_ms } = evidence.settings;
  const devicesOf = (node: string) => {
    const known = fencersOf(evidence, node);
    return (known.length > 0 ? known : fencersElsewhere(evidence)).flatMap((id) => devices.get(id) ?? []);
  };
  const [one = 0, other = 0] = nodes.map((node) => devicesOf(node)[0]?.delayOf(node) ?? 0);
  const random_ms = Math.max(0, ...nodes.flatMap(devicesOf).map(({ delay_max_ms }) => delay_max_ms));
  const isTie = one === other && random_ms === 0;
  if (delay_ms > 0) {
    if (vms.length > 0 && vms.every(({ priority }) => priority === 0))
      return {
        verdict: 'weak',
        says: 'priority-fencing-delay has no effect, because no VM has a priority',
        remedy: `pcs resource meta ${vms[0]?.id ?? ''} priority=1`,
      };
    if (delay_ms < 2 * random_ms)
      return {
        verdict: 'weak',
        says: `priority-fencing-delay (${seconds(delay_ms)}) is less than twice pcmk_delay_max (${seconds(random_ms)}): the primary may be fenced first`,
        remedy: `pcs property set priority-fencing-delay=${Math.ceil((2 * random_ms) / 1000)}s`,
      };
    if (vms.length > 1 && isTie)
      return {
        verdict: 'weak',
        says: 'priority-fencing-delay does not apply when both nodes have the same total priority: in a network partition, both may be fenced',
        remedy: BREAK_TIE,
      };
    return {
      verdict: 'good',
      says: `in a network partition, the primary is fenced last; this delays every failover by ${seconds(delay_ms)}`,
    };
  }
  if (isTie)
    return {
      verdict: 'weak',
      says: 'in a network partition, the nodes fence each other at the same time: both may go down, and the guest is then lost',
      remedy: BREAK_TIE,
    };
  const last = one > other ? nodes[0] : nodes[1];
  return {
    verdict: 'good',
    says: `in a network partition, ${one === other ? 'a random delay (pcmk_delay_max) decides which node is fenced' : `${last ?? ''} is fenced last (pcmk_delay_base)`}`,
  };
}
