// Finds the clusters whose timers tune must not change. Pure.
import { SBD_NEEDS_VOTE } from '../doctor/examine-quorum.js';
import { canLoseQuorum } from '../doctor/examine-quorum-loss.js';
import type { Advice } from './change.js';
import type { TuneEvidence } from './evidence.js';

export function clusterObstacle(evidence: TuneEvidence): Advice | undefined {
  const { uses_dlm, votes, settings } = evidence;
  const sbd = sbdObstacle(evidence);
  if (sbd) return sbd;
  if (uses_dlm)
    return {
      reason:
        'the cluster uses DLM: a false failure detection would block its locks on all nodes until a node is fenced',
      next_step: 'keep the timers that the vendor of the cluster file system or of lvmlockd supports',
    };
  if ((votes?.members.length ?? 0) < settings.nodes.length)
    return {
      reason: 'not all nodes are in the cluster, and an absent node would return with other timers',
      next_step: 'start the missing nodes, then run kemari tune again; see: pcs quorum status',
    };
  return undefined;
}

function sbdObstacle({ uses_sbd, sbd, settings, cmap }: TuneEvidence): Advice | undefined {
  if (!uses_sbd) return undefined;
  if (!sbd && settings.diskless)
    return {
      reason: 'the cluster uses SBD, but its watchdog timeout is unknown on this node',
      next_step:
        'run kemari tune as root; if kemari doctor reports a fault of the watchdog, repair that first',
    };
  if (!sbd || sbd.has_disks)
    return {
      reason: "the cluster uses SBD with a shared disk, whose timeouts must match Corosync's",
      next_step: 'change the timers by hand, together with those of SBD; see sbd(8)',
    };
  return canLoseQuorum(settings, cmap.has('quorum.device.model')) ? undefined : SBD_NEEDS_VOTE;
}
