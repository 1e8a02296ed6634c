// The steps of a supervisor that finds the lease of a postponement.
import { pino } from 'pino';
import { expect, test, vi } from 'vitest';
import { monotonic } from '../../../src/common/clock.js';
import { limits } from '../../../src/common/limits.js';
import { clusterView } from '../../../src/pacemaker/dc-query.js';
import {
  holdMaintenance,
  maintenanceLease,
  releaseMaintenance,
} from '../../../src/pacemaker/node-maintenance.js';
import { pendingActions } from '../../../src/pacemaker/pending-actions.js';
import { controllerState, IDLE, requestProbe } from '../../../src/pacemaker/report-failure.js';
import { PostponedDemote } from '../../../src/supervisor/operations/postponed-demote.js';

vi.mock('../../../src/common/clock.js');
vi.mock('../../../src/pacemaker/dc-query.js');
vi.mock('../../../src/pacemaker/node-maintenance.js');
vi.mock('../../../src/pacemaker/pending-actions.js');
vi.mock('../../../src/pacemaker/report-failure.js');

const PENDING = {
  idle: [],
  busy: [],
  'busy for too long': [],
  promoting: [{ resource: 'vm1', operation: 'promote', node: 'n2' }],
};

test.for([
  ['syncing', 'unpromoted', 'idle', 'hold,probe'],
  ['syncing', 'stopped', 'idle', 'hold,probe'],
  ['syncing', 'unclear', 'idle', 'hold,probe'],
  ['syncing', 'unknown', 'idle', 'hold'],
  ['syncing', 'promoted', 'busy', 'hold'],
  ['syncing', 'stopped', 'busy for too long', 'probe,end'],
  ['syncing', 'promoted', 'idle', 'hold,end'],
  ['protected', 'unpromoted', 'promoting', 'demote'],
  ['parked', 'unpromoted', 'idle', 'hold,end'],
  ['in-sync', 'stopped', 'idle', 'hold,probe'],
  ['ended', 'unpromoted', 'busy', 'end'],
] as const)(
  'with the state %s, the role %s and a Pacemaker that is %s, the step is: %s',
  async ([state, role, pacemaker, expected]) => {
    vi.resetAllMocks();
    vi.mocked(maintenanceLease).mockReturnValue('active');
    vi.mocked(pendingActions).mockResolvedValue(PENDING[pacemaker]);
    vi.mocked(controllerState).mockResolvedValue(pacemaker === 'idle' ? IDLE : 'S_TRANSITION_ENGINE');
    vi.mocked(clusterView).mockResolvedValue({ nodes: new Map([['n1', { role }]]) } as never);
    const model = { phase: 'running', observation: { engine: { state } } };
    const store = { model, on: () => undefined, update: (change: object) => Object.assign(model, change) };
    const launch = { resource: 'vm1', node: 'n1', peers: ['n2'] };
    const [paths, log] = [{ run_dir: '/nonexistent' }, pino({ enabled: false })];
    vi.mocked(monotonic).mockReturnValue(0);
    const postponed = new PostponedDemote({ launch, paths, store, log } as never);
    if (pacemaker === 'busy for too long') vi.mocked(monotonic).mockReturnValue(limits.postpone_ms);
    const steps = {
      demote: await postponed.step(),
      hold: vi.mocked(holdMaintenance).mock.calls.length > 0,
      probe: vi.mocked(requestProbe).mock.calls.length > 0,
      end: vi.mocked(releaseMaintenance).mock.calls.length > 0,
    };
    expect(
      Object.entries(steps)
        .flatMap(([name, isTaken]) => (isTaken ? [name] : []))
        .join(),
    ).toBe(expected);
  },
);
