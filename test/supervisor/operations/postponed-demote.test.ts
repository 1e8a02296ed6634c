// The steps of a supervisor that finds a postponement in the CIB.
import { pino } from 'pino';
import { expect, test, vi } from 'vitest';
import { clusterView } from '../../../src/pacemaker/dc-query.js';
import { pendingActions } from '../../../src/pacemaker/pending-actions.js';
import { endPostponement, postponementOf } from '../../../src/pacemaker/postponement.js';
import { controllerState, IDLE, requestProbe } from '../../../src/pacemaker/report-failure.js';
import { PostponedDemote } from '../../../src/supervisor/operations/postponed-demote.js';

vi.mock('../../../src/pacemaker/dc-query.js');
vi.mock('../../../src/pacemaker/pending-actions.js');
vi.mock('../../../src/pacemaker/postponement.js');
vi.mock('../../../src/pacemaker/report-failure.js');
vi.mock('../../../src/pacemaker/tools.js');

const PROMOTE = { resource: 'vm1', operation: 'promote', node: 'n2' };

test.for([
  ['syncing', 'unpromoted', 'idle', 'probe'],
  ['syncing', 'unknown', 'idle', 'wait'],
  ['syncing', 'promoted', 'busy', 'wait'],
  ['syncing', 'promoted', 'idle', 'end'],
  ['protected', 'unpromoted', 'promoting', 'demote'],
  ['parked', 'unpromoted', 'idle', 'end'],
] as const)(
  'with a %s guest, the role %s and a Pacemaker that is %s, the step is: %s',
  async ([state, role, pacemaker, expected]) => {
    vi.resetAllMocks();
    vi.mocked(postponementOf).mockReturnValue('active');
    vi.mocked(pendingActions).mockResolvedValue(pacemaker === 'promoting' ? [PROMOTE] : []);
    vi.mocked(controllerState).mockResolvedValue(pacemaker === 'idle' ? IDLE : 'S_TRANSITION_ENGINE');
    vi.mocked(clusterView).mockResolvedValue({ nodes: new Map([['n1', { role }]]) } as never);
    const store = { model: { observation: { engine: { state } } }, update: vi.fn() };
    const parts = { launch: { resource: 'vm1', node: 'n1' }, store, log: pino({ enabled: false }) };
    const steps = {
      demote: await new PostponedDemote(parts as never).step(),
      probe: vi.mocked(requestProbe).mock.calls.length > 0,
      end: vi.mocked(endPostponement).mock.calls.length > 0,
    };
    const taken = Object.entries(steps).flatMap(([name, isTaken]) => (isTaken ? [name] : []));
    expect(taken.join() || 'wait').toBe(expected);
  },
);
