import { setImmediate } from 'node:timers/promises';
import { expect, test, vi } from 'vitest';
import { SerialQueue } from '../../../src/common/serial-queue.js';
import { decide, type Decision } from '../../../src/fencing/decide.js';
import { checkNodeResponds } from '../../../src/pacemaker/dc-query.js';
import { endHungReplica } from '../../../src/supervisor/fencing/end-hung-replica.js';
import { FencingCoordinator } from '../../../src/supervisor/fencing/fencing-coordinator.js';
import { ResourceState } from '../../../src/supervisor/instance/resource-state.js';
import { Store } from '../../../src/supervisor/model/store.js';

vi.mock('../../../src/fencing/decide.js');
vi.mock('../../../src/pacemaker/dc-query.js');
vi.mock('../../../src/supervisor/cluster/snapshot.js');
vi.mock('../../../src/supervisor/fencing/collect-evidence.js');

const REQUEST: Decision = {
  kind: 'acknowledge-outdate',
  last_copy: true,
  requester: 'n1',
  token: { through: 2, engine_id: 'e' },
};
const nothing = () => undefined;
const primaryDies = () => {
  throw new Error('n1 does not answer');
};
const engineRecovers = (store: Store) => {
  store.update({ is_engine_hung: false });
};

interface Instance {
  local: { seen: { state: string }; wasPromoted: boolean };
  earlyResume: { isPending: boolean };
}
const earlyResumeBegins = (_store: Store, instance: Instance) => {
  instance.earlyResume.isPending = true;
};
const guestResumes = (_store: Store, instance: Instance) => {
  instance.local.wasPromoted = true;
};

test.for<[string, string, Decision, (store: Store, instance: Instance) => unknown, boolean]>([
  ['a live primary asks', 'in-sync', REQUEST, nothing, true],
  ['no primary asks', 'in-sync', { kind: 'nothing' }, nothing, false],
  ['the primary has died', 'in-sync', REQUEST, primaryDies, false],
  ['the engine recovers', 'in-sync', REQUEST, engineRecovers, false],
  ['a promote begins', 'in-sync', REQUEST, (store) => store.begin('promote'), false],
  ['an early resume begins', 'in-sync', REQUEST, earlyResumeBegins, false],
  ['the guest has resumed since the last status', 'in-sync', REQUEST, guestResumes, false],
  ['the engine has the paused guest', 'parked', REQUEST, nothing, false],
])('whether a hung engine is killed if %s', async ([, state, decision, duringCheck, expected]) => {
  const store = new Store();
  store.update({ phase: 'running', is_engine_hung: true });
  vi.mocked(decide).mockReturnValue(decision);
  const kill = vi.fn();
  const acknowledge = vi.fn();
  const instance = {
    local: { seen: { state }, wasPromoted: false },
    earlyResume: { isPending: false },
    killHung: kill,
  };
  vi.mocked(checkNodeResponds).mockImplementation(async () => {
    await duringCheck(store, instance);
  });
  await Promise.allSettled([endHungReplica({ store, state: instance } as never, { acknowledge } as never)]);
  expect(kill.mock.calls.length > 0).toBe(expected);
  expect(acknowledge.mock.calls.length > 0).toBe(expected);
});

test.for<[string, 'engineStatus' | 'outdate' | undefined, string[]]>([
  ['follows the acknowledgement', undefined, ['cleanup', 'engineStatus', 'outdate', 'send', 'stop']],
  ['follows no acknowledgement if a process survives', 'engineStatus', ['cleanup', 'stop']],
  ['follows no acknowledgement if the state write fails', 'outdate', ['cleanup', 'engineStatus', 'stop']],
])('a stop that arrives during the kill %s', async ([, failingStep, expected]) => {
  const store = new Store();
  store.update({ phase: 'running', is_engine_hung: true });
  vi.mocked(decide).mockReturnValue(REQUEST);
  vi.mocked(checkNodeResponds).mockResolvedValue();
  const queue = new SerialQueue();
  const completed: string[] = [];
  const step = (name: string) => async () => {
    await setImmediate();
    if (name === failingStep) throw new Error(`${name} failed`);
    completed.push(name);
  };
  const kill = async () => {
    await Promise.resolve();
    void queue.run(() => Promise.resolve(completed.push('stop')));
  };
  const state = {
    local: { seen: { state: 'in-sync' }, session: { kill } },
    earlyResume: {},
    queue,
    exclusively: queue.run.bind(queue),
    abandon: () => void queue.run(step('cleanup')),
    // eslint-disable-next-line @typescript-eslint/unbound-method -- `state` becomes its `this`
    killHung: ResourceState.prototype.killHung,
    engineStatus: step('engineStatus'),
  };
  const parts = {
    store,
    state,
    stateStore: { outdate: step('outdate') },
    attributes: { send: step('send') },
  };
  await Promise.allSettled([endHungReplica(parts as never, new FencingCoordinator(parts as never))]);
  await queue.run(() => Promise.resolve());
  expect(completed).toEqual(expected);
});
