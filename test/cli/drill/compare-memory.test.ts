import { expect, test, vi } from 'vitest';
import { compareMemory } from '../../../src/cli/drill/compare-memory.js';
import { AgentError } from '../../../src/common/error.js';

const unreachable = new AgentError('unavailable', 'ssh failed');

test.for([
  ['no remote shell with --fence', true, unreachable, true],
  ['a protected guest without a scrub', false, { state: 'protected' }, true],
  ['no remote shell', false, unreachable, false],
  ['an engine that does not answer', true, new AgentError('refused', 'timed out'), false],
  ['a link that reconnects', false, { state: 'frozen' }, false],
] as const)('a drill and %s', async ([, fence, answer, continues]) => {
  const request = () =>
    answer instanceof Error ? Promise.reject(answer) : Promise.resolve({ scrub: answer });
  const [plan, report] = [{ fence, vms: [{ resource: 'vm1', loses: 'primary' }] }, { warn: vi.fn() }];
  const [{ status }] = await Promise.allSettled([
    compareMemory(plan as never, { request } as never, report as never, new AbortController().signal),
  ]);
  expect([status, report.warn.mock.calls.length]).toEqual(continues ? ['fulfilled', 1] : ['rejected', 0]);
});
