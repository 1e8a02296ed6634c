import { expect, test, vi } from 'vitest';
import { withShutdownMode } from '../../src/actions/shutdown-mode.js';
import { AgentError } from '../../src/common/error.js';
import { EngineRefusal } from '../../src/engine/client.js';
import { requestShutdown } from '../../src/engine/power-off.js';

test('a supervisor that disconnects at shutdown_mode gets the request without it', async () => {
  const send = vi
    .fn(() => Promise.resolve())
    .mockRejectedValueOnce(new AgentError('not-running', 'the supervisor closed the connection'));
  await withShutdownMode({ OCF_RESKEY_shutdown_mode: 'agent' }, send);
  expect(send.mock.calls).toEqual([[{ shutdown_mode: 'agent' }], [{}]]);
});

test('an engine that rejects agent-shutdown is asked to press the power button', async () => {
  const pressPowerButton = vi.fn(() => Promise.resolve());
  const agentShutdown = () => Promise.reject(new EngineRefusal('bad-request', 'unknown variant'));
  await requestShutdown({ pressPowerButton, agentShutdown }, 'agent');
  expect(pressPowerButton).toHaveBeenCalledOnce();
});
