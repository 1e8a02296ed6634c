// Pacemaker keeps only the first 128 bytes of an exit reason. The cause and the remedy must both fit.

import { expect, test } from 'vitest';
import type { EngineStatus } from '../../src/engine/messages.js';
import { decide } from '../../src/fencing/decide.js';
import { storedReason } from '../../src/pacemaker/exit-reason.js';
import { CONSTRAINT_REMEDY } from '../../src/pacemaker/fencing-constraint.js';
import { clearColdStart, clearHotPromotion } from '../../src/fencing/promotion/clearance.js';
import type { Evidence } from '../../src/fencing/evidence.js';
import { targetLostError } from '../../src/supervisor/operations/await-target.js';
import { decidePromotion, type PromotionEvidence } from '../../src/fencing/promotion/decide-promotion.js';
import { parseNodeState } from '../../src/state/attribute.js';
import { lateWritesError, survivorError } from '../../src/supervisor/process/survivor-error.js';
import { constraintOf, cluster, emptyPeer, engine, replica, unclear } from '../fencing/evidence.js';
import { persistentState, status } from '../fixtures/evidence.js';

const [ME, PEER, RESOURCE] = ['node-a.example.com', 'node-b.example.com', 'customer-db01'];
/** A generation after a forced boot. */
const GENERATION = 220_000_000_000_000;
const NEXT = GENERATION + 1;
const MANUAL = 'see docs/troubleshooting.md';
const FORCE = `kemari force-boot ${RESOURCE} on the node to keep`;

const reasonOf = ({ kind, reason }: { readonly kind: string; readonly reason?: string }) => reason ?? kind;

const persisted = { generation: GENERATION, owner: PEER, outdated_through: 0, writable: true };
const cib = (change: Parameters<typeof cluster>[0] = {}) => ({
  cluster: cluster({ nodes: new Map([[PEER, unclear]]), ...change }),
});
const peerReports = (change: Partial<typeof emptyPeer>) => ({
  others: new Map([[PEER, { ...emptyPeer, ...change }]]),
});
const claimed = cib({ constraint: constraintOf(PEER, NEXT) });

function evidence(change: Partial<Evidence>): Evidence {
  const secondary = engine({ role: 'secondary', state: 'in-sync', generation: GENERATION });
  return replica({ me: ME, peers: [PEER], engine: secondary, durable: persisted, ...cib(), ...change });
}

const hot = (change: Partial<Evidence>) => reasonOf(clearHotPromotion(evidence(change), RESOURCE));
const cold = (change: Partial<Evidence>) => reasonOf(clearColdStart(evidence(change), RESOURCE, NEXT));
const primary = (change: Partial<Evidence>) =>
  reasonOf(decide(evidence({ engine: engine({ generation: GENERATION }), ...change })));

/** The refusal that follows from the local state and the peer's node state attribute. */
function plan(attribute: string | undefined, change: Partial<PromotionEvidence> = {}): string {
  const durable = persistentState(GENERATION, PEER, 'protected');
  const peer_disks = new Map([[PEER, parseNodeState(attribute)]]);
  return reasonOf(
    decidePromotion({ resource: RESOURCE, me: ME, engine: status({}), durable, peer_disks, ...change }),
  );
}

const withEngine = (change: Partial<EngineStatus>) => plan(undefined, { engine: status(change) });
const sync_progress = {
  percent: 100,
  round: 1,
  bytes: 1,
  bytes_per_second: 1,
  remaining_bytes: 1,
  remaining_seconds: null,
  brake_percent: 0,
};
const template = { nvram: { contents: 'template', digest: '0' } } as const;
const outdated = { ...persistentState(GENERATION, PEER, 'outdated'), outdated_through: GENERATION };
const survivors = [4194301, 4194302, 4194303].map((pid) => ({ pid, start_time: 1 }));

test.each<[cause: string, remedy: string, reason: string]>([
  ['is not fenced or demoted', `run pcs stonith fence ${PEER}`, hot({})],
  ['may still run', 'start that node or fix fencing', hot(cib({ fencing: false }))],
  ['is offline', 'start that node or fix fencing', cold(cib({ non_power_agent: 'fence_scsi' }))],
  ['no complete replica', 'wait for the initial sync', hot({ engine: undefined })],
  [
    'is outdated',
    `start the node that last ran ${RESOURCE}`,
    hot({ durable: { ...persisted, outdated_through: GENERATION } }),
  ],
  ['quorum is unknown', 'check that Pacemaker is running', hot({ quorate: false, cluster: undefined })],
  [`${ME} has no quorum`, 'repair the cluster network', hot({ quorate: false })],
  ['the DC has no quorum', 'repair the cluster network', hot(cib({ quorate: false }))],
  ['no DC', 'check crm_mon', hot({ cluster: undefined })],
  ['no DC', 'check crm_mon', cold({ cluster: undefined })],
  ['is not in the CIB', 'configure it as a promotable clone', hot(cib({ target: undefined }))],
  ['is malformed', CONSTRAINT_REMEDY, hot(cib({ constraint: null }))],
  ['fencing constraint', CONSTRAINT_REMEDY, cold(cib({ constraint: null }))],
  ['has claimed generation', `start ${PEER}`, hot(claimed)],
  ['this node has no replica', `start ${PEER}`, cold(claimed)],
  ['lost its state.json', FORCE, cold({ ...claimed, ...peerReports({ state_lost: true }) })],
  ['discard the in-memory copy', `promote ${PEER}`, cold(peerReports({ has_copy: true }))],
  ['took over the guest', 'clean up the resource to resync this node', primary(claimed)],
  [
    'in a later generation',
    'clean up the resource to resync this node',
    primary(peerReports({ runs: true, generation: NEXT })),
  ],
  ['has powered itself off', 'then start it again', withEngine({ role: 'primary', state: 'ended' })],
  [
    'is older than',
    'promote the former primary',
    withEngine({ state: 'handed-over', swap_generation: GENERATION - 1 }),
  ],
  ['is not complete', 'start the former primary', withEngine({ state: 'receiving', sync_progress })],
  ['is inconsistent', MANUAL, withEngine({ half_copies: true })],
  ['runs the guest', `demote it before you promote ${ME}`, plan(`${NEXT}:${PEER}:solo:primary`)],
  ['discard the complete replica', `promote ${PEER}`, plan(`${NEXT}:${PEER}:protected:replica`)],
  ['may be newer', FORCE, plan('0:-:unknown:secondary')],
  ['has newer state', `promote ${PEER}`, plan(`${NEXT}:${PEER}:solo:secondary`)],
  [
    'disks are blank',
    'start it there first',
    plan(undefined, { durable: persistentState(0, null, 'none'), blank_disks: true }),
  ],
  [
    'has newer UEFI variables',
    'copy the NVRAM file here and enable it',
    plan('0:-:none:secondary', template),
  ],
  ['are unknown', 'install its XML and refresh the resource', plan(undefined, template)],
  [
    'has a newer TPM state',
    'state file here and enable it',
    plan('0:-:none:secondary', { tpm: template.nvram }),
  ],
  [
    'different copies of the UEFI variables',
    'choose one as kemari status',
    plan('0:-:none:secondary:variables,1,b', {
      durable: persistentState(0, null, 'none'),
      nvram: { contents: 'variables', digest: 'a' },
    }),
  ],
  ['is unknown', 'the same XML', plan(undefined, { tpm: template.nvram })],
  ['may boot it independently', `start ${PEER}`, plan(`${GENERATION}:${PEER}:clean:stopped`)],
  ['is outdated since', `start ${PEER}`, plan(undefined, { durable: outdated })],
  ['may have newer state', `start ${PEER}, or use kemari force-boot`, plan(undefined)],
  ['outlived SIGKILL', 'the node must be fenced', survivorError(RESOURCE, survivors).message],
  ['writes may be pending', 'the node must be fenced', lateWritesError(RESOURCE).message],
])('"%s" and "%s" fit in an exit reason', (cause, remedy, reason) => {
  expect(storedReason(reason)).toContain(cause);
  expect(storedReason(reason)).toContain(remedy);
});

test('the refusal of a switchover to a lost node fits in an exit reason', () => {
  expect(targetLostError(PEER).message).toMatch(/^(?=.{1,128}$).*not yet fenced; check the fencing devices$/);
});
