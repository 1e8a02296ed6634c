import { expect, test, vi } from 'vitest';
import { AgentError } from '../../../src/common/error.js';
import { whyNoColdStart } from '../../../src/supervisor/fencing/promotion-checks.js';

vi.mock('../../../src/supervisor/cluster/snapshot.js', async (original) => {
  const actual = await original<{ NO_SNAPSHOT: object }>();
  return { ...actual, queryCluster: () => Promise.resolve(actual.NO_SNAPSHOT) };
});

// An obstacle ends the delay after a failed boot, but an error does not.
test('an engine that dies during the cluster query is not a boot obstacle', async () => {
  const failure = new AgentError('not-running', 'the engine has exited');
  const parts = {
    launch: { resource: 'vm1', node: 'n1', peers: ['n2'] },
    stateStore: { known: () => ({ generation: 0 }) },
    store: { model: {}, isIn: () => false },
  };
  const lost = {
    engineStatus: () => Promise.resolve(undefined),
    requireSession() {
      throw failure;
    },
  };
  const witness = { evidence: () => undefined };
  await expect(whyNoColdStart({ ...parts, state: lost, witness } as never)).rejects.toBe(failure);
});
