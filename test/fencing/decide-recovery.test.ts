import { expect, test } from 'vitest';
import { decideRecovery, type RecoveryEvidence } from '../../src/fencing/decide-recovery.js';
import { nodeState } from '../fixtures/evidence.js';
import { cluster, constraintOf, fenced, stopped, unclear } from './evidence.js';

const HEARD_MS = Date.UTC(2027, 0);
const stayed = { old_primary: { node: 'n2', generation: 5, heard_ms: HEARD_MS } };
const online = (state: string) => ({
  peers: new Map([['n2', nodeState(state)]]),
  cluster: cluster({}, stopped),
});
const claimed = (generation: number) => cluster({ constraint: constraintOf('n2', generation) }, fenced);

test.each<[string, string, Partial<RecoveryEvidence>]>([
  ['has returned', 'merge', online('5:n2:protected:stopped')],
  ['has run the guest since', 'discard', online('6:n2:clean:stopped')],
  ['has lost its state', 'wait', { ...stayed, ...online('0:-:none:stopped') }],
  ['has returned with the guest', 'wait', { ...stayed, ...online('5:n2:protected:primary') }],
  ['has not reported yet', 'wait', { ...stayed, ...online('-') }],
  ['is fenced, and this node has stayed', 'merge', stayed],
  ['is fenced, and this node has been away', 'wait', {}],
  ['is fenced, and this node has stayed for another journal', 'wait', { ...stayed, replaced: 8 }],
  ['is fenced, and the boot is forced', 'merge', { is_forced: true }],
  ['is fenced, but there is no quorum', 'wait', { ...stayed, quorate: false }],
  ['is not fenced', 'wait', { ...stayed, is_forced: true, cluster: cluster({}, unclear) }],
  [
    'was fenced only before the failover',
    'wait',
    { ...stayed, cluster: cluster({ fencings: new Map([['n2', HEARD_MS - 3_600_000]]) }, fenced) },
  ],
  ['has left an unused constraint', 'merge', { ...stayed, cluster: claimed(6) }],
  ['has claimed a later generation', 'wait', { ...stayed, cluster: claimed(7) }],
])('if the old primary %s: %s', (_, kind, change) => {
  const decision = decideRecovery({
    ...{ resource: 'vm1', me: 'n1', replaced: 5, is_forced: false, old_primary: undefined },
    ...{
      peers: new Map([['n2', undefined]]),
      cluster: cluster({}, fenced),
      quorate: true,
      allow_unfenced: false,
    },
    ...change,
  });
  expect(decision.kind).toBe(kind);
});
