import { expect, test, vi } from 'vitest';
import { formatCause } from '../../src/common/reason-code.js';
import { queryConditions } from '../../src/monitoring/overview.js';
import { queryAttributes } from '../../src/pacemaker/tools.js';

vi.mock('../../src/pacemaker/tools.js', () => ({ queryAttributes: vi.fn() }));

function publish(protection: string, cause: string | null): void {
  vi.mocked(queryAttributes)
    .mockReset()
    .mockImplementation((name) =>
      Promise.resolve(new Map([['n1', name === 'kemari-cause-vm1' ? (cause ?? '') : protection]])),
    );
}

test('the reason codes of a VM without a problem are not queried', async () => {
  publish('protected', 'slow-link');
  expect((await queryConditions('vm1')).get('n1')?.cause).toBeUndefined();
  expect(queryAttributes).toHaveBeenCalledOnce();
});

test.each([{ code: 'no-space', node: 'n2' }, { code: 'slow-link' }, undefined] as const)(
  'the cause %j reaches another node',
  async (cause) => {
    publish('unprotected: why', formatCause(cause));
    expect((await queryConditions('vm1')).get('n1')).toEqual({
      name: 'unprotected',
      reason: 'why',
      since_ms: null,
      cause,
    });
  },
);
