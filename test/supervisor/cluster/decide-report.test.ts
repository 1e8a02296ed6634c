import { expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.js';
import { decideReport } from '../../../src/supervisor/cluster/decide-report.js';

const replica = { phase: 'lost', was_promoted: false, controller: 'S_IDLE', since_loss_ms: 0 } as const;

test('a failed secondary is reported while the cluster is idle', () => {
  expect(decideReport(replica)).toBe('report');
});

test('a failed primary is never reported, because its restart would delay the failover', () => {
  for (const controller of ['S_IDLE', 'S_TRANSITION_ENGINE', undefined])
    expect(decideReport({ ...replica, was_promoted: true, controller })).toBe('never');
});

test.each(['starting', 'running', 'failed', 'stopping'] as const)(
  'nothing is reported in phase %s',
  (phase) => {
    expect(decideReport({ ...replica, phase })).toBe('never');
  },
);

test.each(['S_TRANSITION_ENGINE', 'S_POLICY_ENGINE', 'S_ELECTION', undefined])(
  'the report waits a limited time for a controller in state %s',
  (controller) => {
    expect(decideReport({ ...replica, controller })).toBe('wait');
    expect(decideReport({ ...replica, controller, since_loss_ms: limits.report_wait_ms })).toBe('never');
  },
);
