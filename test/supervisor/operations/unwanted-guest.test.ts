// The demotion of a guest that runs before its promote, when the scheduler does not want it on this node.
import { pino } from 'pino';
import { expect, test, vi } from 'vitest';
import { monotonic } from '../../../src/common/clock.js';
import { SerialQueue } from '../../../src/common/serial-queue.js';
import { scheduledDemotion } from '../../../src/fencing/scheduled-steps.js';
import { clusterView } from '../../../src/pacemaker/dc-query.js';
import { pendingActions } from '../../../src/pacemaker/pending-actions.js';
import { Store } from '../../../src/supervisor/model/store.js';
import { Demoter } from '../../../src/supervisor/operations/demote.js';

vi.mock('../../../src/fencing/scheduled-steps.js');
vi.mock('../../../src/pacemaker/pending-actions.js');
vi.mock('../../../src/pacemaker/simulate.js');
vi.mock('../../../src/pacemaker/report-failure.js', () => ({
  IDLE: 'S_IDLE',
  controllerState: () => Promise.resolve('S_TRANSITION_ENGINE'),
}));
vi.mock('../../../src/pacemaker/dc-query.js');
vi.mock('../../../src/supervisor/health/hanging-disks.js');
vi.mock('../../../src/supervisor/operations/await-target.js');
vi.mock('../../../src/supervisor/operations/swap-generation.js', () => ({
  chooseSwapGeneration: () => Promise.resolve(8),
}));

const SLOW_START = { resource: 'slow', operation: 'start', node: 'n2' };
const done = () => Promise.resolve();

/** @returns the engine's demote command: `reversal`, `final` (no replica is kept or awaited), or undefined without one */
async function demotion(state: string, age_s: number): Promise<string | undefined> {
  const engine = { role: 'primary', state, data_thread_idle_ms: 0, peer: { node: 'n2' } };
  let command: string | undefined;
  const demote = (_timeout_ms: number, swap: number | undefined, wait_ms: number) => {
    command = swap !== undefined ? 'reversal' : wait_ms === 1 ? 'final' : 'wait';
    return Promise.resolve('parked');
  };
  const store = new Store();
  store.update({ phase: 'running' });
  const parts = {
    ...{ launch: { resource: 'vm1', node: 'n1' }, paths: { run_dir: '/nonexistent' }, store },
    ...{ log: pino({ enabled: false }), stateStore: { known: () => ({ generation: 7 }), save: done } },
  };
  const instance = {
    ...{ queue: new SerialQueue(), duringDemotion: new SerialQueue() },
    ...{ endEarlyResume: done, persist: done, dropScore: done, publishScore: done },
    earlyResume: { since: monotonic() - age_s * 1000 },
    health: { stopIfUnhealthy: done, forget: done },
    local: { seen: engine, session: { demote }, observe: () => Promise.resolve(engine), notePromoted: done },
  };
  await new Demoter({ ...parts, state: instance } as never, {} as never).demoteIfUnwanted();
  return command;
}

test.for([
  ['protected', undefined, 600, 'idle', undefined],
  ['protected', 'move', 5, 'idle', 'reversal'],
  ['protected', 'pause', 5, 'idle', undefined],
  ['protected', 'pause', 301, 'idle', 'final'],
  ['solo', 'pause', 5, 'idle', 'final'],
  ['solo', 'pause', 600, 'busy', undefined],
  ['solo', 'pause', 5, 'leaving the failed primary in maintenance', undefined],
] as const)(
  'a %s guest with the demotion %s after %i s, while Pacemaker is %s, gets the command %s',
  async ([state, outcome, age_s, pacemaker, expected]) => {
    const n2 = { role: 'promoted', maintenance: pacemaker.endsWith('maintenance') };
    const nodes = new Map(Object.entries({ n1: { role: 'unpromoted' }, n2 }));
    vi.mocked(clusterView).mockResolvedValue({ nodes } as never);
    vi.mocked(scheduledDemotion).mockReturnValue(outcome);
    vi.mocked(pendingActions).mockResolvedValue(pacemaker === 'busy' ? [SLOW_START] : []);
    expect(await demotion(state, age_s)).toBe(expected);
  },
);
