import { setTimeout as sleep } from 'node:timers/promises';
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { EngineStatus } from '../../engine/messages.js';
import { decideConstraintTransfer } from '../../fencing/decide.js';
import { replaceConstraint } from '../../pacemaker/update-constraint.js';
import { queryCluster, type ClusterSnapshot } from '../cluster/snapshot.js';
import { collectEvidence } from './collect-evidence.js';
import type { InstanceParts } from './instance-parts.js';

/** Replaces the former primary's constraint after a switchover. Retries while the cluster does not answer. Never throws. */
export async function transferConstraint(
  parts: InstanceParts,
  status: EngineStatus,
  first: Promise<ClusterSnapshot>,
): Promise<void> {
  for (let tries = 0; tries < limits.constraint_transfer_tries; tries += 1) {
    try {
      const snapshot = await (tries === 0 ? first : queryCluster(parts, 'others'));
      const replacement = decideConstraintTransfer(collectEvidence(parts, status, snapshot));
      if (replacement) await replaceConstraint(parts.launch.resource, replacement);
      if (snapshot.cluster) return;
    } catch (error) {
      parts.log.info({ guardian: messageOf(error) }, 'failed to transfer the fencing constraint');
    }
    await sleep(limits.tick_ms);
  }
}
