import { expect, test, vi } from 'vitest';
import { queryAttributes } from '../../../src/pacemaker/tools.js';
import { diskFailoverTarget } from '../../../src/supervisor/health/hanging-disks.js';
import { ClusterReader } from '../../../src/supervisor/cluster/cluster-reader.js';

vi.mock('../../../src/pacemaker/tools.js', () => ({ queryAttributes: vi.fn() }));

const HUNG = {
  state: 'protected',
  disks_wait_ms: 60_000,
  disks_refuse: false,
  disks_unreadable: false,
} as const;

test.each<[protection: string | undefined, cause: string | undefined, target: string | undefined]>([
  ['unready: reworded', 'network-missing', 'n2'],
  ['unready: reworded', 'network-recovering', 'n2'],
  ['unready: reworded', 'no-space', undefined],
  ['unready: reworded', 'moon-phase', undefined],
  ['unready: failed to write state.json', undefined, undefined],
  [undefined, 'network-missing', undefined],
])(
  'a secondary that refuses moves with "%s" and the code %s gives the target %s',
  async (protection, cause, target) => {
    const values = {
      'master-vm1': '-INFINITY',
      'kemari-cause-vm1': cause,
      'kemari-protection-vm1': protection,
    };
    vi.mocked(queryAttributes).mockImplementation((name) => {
      const value = values[name as keyof typeof values];
      return Promise.resolve(new Map(value === undefined ? [] : [['n2', value]]));
    });
    const parts = { launch: { resource: 'vm1', node: 'n1' }, cluster: new ClusterReader('vm1') };
    expect(await diskFailoverTarget(parts, HUNG)).toBe(target);
  },
);
