// Names the action of another resource that keeps Pacemaker from starting, moving or recovering a VM.
import { attributeName } from '../common/node-attributes.js';
import { describeAction, type PendingAction } from '../pacemaker/pending-actions.js';
import { isYielding } from '../supervisor/model/score-attribute.js';
import type { Verdict, VmEvidence } from './assess.js';

type Protection = Pick<Verdict, 'state'> & { readonly primary: string | null };

function mayNeedPacemaker({ resource, cluster }: VmEvidence, { state, primary }: Protection): boolean {
  if (typeof cluster === 'string' || state === 'stopped') return false;
  const score = cluster.attributes.find(
    ({ node, name }) => node === primary && name === attributeName('score', resource),
  );
  return state !== 'protected' || isYielding(score?.value);
}

/** @param pending is called only for a VM that may need Pacemaker */
export async function actionInTheWay(
  evidence: VmEvidence,
  protection: Protection,
  pending: () => Promise<readonly PendingAction[]>,
): Promise<string | undefined> {
  if (!mayNeedPacemaker(evidence, protection)) return undefined;
  const action = (await pending()).find(({ resource }) => resource !== evidence.resource);
  return action && describeAction(action);
}
