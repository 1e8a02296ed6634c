import { expect, test } from 'vitest';
import { coded, type Cause } from '../../../src/common/reason-code.js';
import {
  ConditionHistory,
  conditionOf,
  formatCondition,
  parseCondition,
  type ConditionEvidence,
} from '../../../src/supervisor/model/condition.js';

const condition = (engine: Partial<ConditionEvidence['engine']>, rest: Partial<ConditionEvidence> = {}) =>
  conditionOf({
    engine: {
      state: 'protected',
      crash: null,
      disks_wait_ms: 0,
      disks_refuse: false,
      ack_wait_ms: 0,
      data_thread_idle_ms: 0,
      ...engine,
    },
    ...rest,
  });

const errorIn = (
  subsystem: string,
  message: string,
  cause?: Cause,
): Pick<ConditionEvidence['engine'], 'errors'> => ({
  errors: [{ subsystem, message, cause }],
});

test.each([
  [condition({}), 'protected', null],
  [condition({ state: 'solo', ...errorIn('replication', 'keys differ') }), 'unprotected', 'keys differ'],
  [condition({ state: 'syncing', ...errorIn('replication', 'an earlier error') }), 'syncing', null],
  [condition({ crash: 'panic' }), 'crashed', 'the guest panicked and is paused'],
  [condition({ disks_refuse: true, ...errorIn('disks', 'no space') }), 'unhealthy', 'no space'],
  [condition({ ack_wait_ms: 2_999 }), 'protected', null],
  [condition({ ack_wait_ms: 3_000 }), 'unhealthy', expect.stringMatching(/sync link is too slow/) as string],
  [
    condition({ ack_wait_ms: 3_000, data_thread_idle_ms: 3_000 }),
    'unhealthy',
    expect.stringMatching(/^QEMU or the engine/) as string,
  ],
  [condition({ state: 'frozen', ack_wait_ms: 9_000, ...errorIn('replication', 'lost') }), 'frozen', 'lost'],
  [condition({}, { guest_problem: coded('health-check', 'script failed') }), 'unhealthy', 'script failed'],
  [
    condition(
      { state: 'frozen', ...errorIn('replication', 'lost') },
      { guest_problem: coded('agent-silent', 'silent') },
    ),
    'frozen',
    'lost',
  ],
  [
    condition({ state: 'in-sync' }, { replica_problem: coded('directory-unwritable', 'ENOSPC') }),
    'unready',
    'ENOSPC',
  ],
])('condition %#', (found, name, reason) => {
  expect(found).toMatchObject({ name, reason });
});

test('a condition has the reason code of the problem that it reports, and of no other', () => {
  const full = { code: 'no-space', node: 'n2' } as const;
  const error = errorIn('replication', 'why', full);
  const network = { reason: 'why', cause: { code: 'network-missing' } } as const;
  expect(condition({ state: 'solo', ...error })?.cause).toEqual(full);
  expect(
    condition({ disks_refuse: true, ...errorIn('disks', 'why', full) }, { guest_problem: network })?.cause,
  ).toEqual(full);
  expect(condition({ ack_wait_ms: 3_000, ...error })?.cause).toEqual({ code: 'slow-link' });
  expect(condition(error, { guest_problem: network })?.cause).toEqual(network.cause);
  expect(condition({ state: 'in-sync' }, { replica_problem: network })?.cause).toEqual(network.cause);
  expect(
    condition({ state: 'solo', ...error }, { guest_problem: coded('agent-silent', 'silent') })?.cause,
  ).toEqual({ code: 'agent-silent' });
  expect(condition({ disks_refuse: true })?.cause).toEqual({ code: 'disk-failing' });
  expect(condition({ state: 'syncing', ...error })?.cause).toBeUndefined();
  const limited = { code: 'resync-limited', node: 'n2' } as const;
  expect(condition({ state: 'syncing', ...errorIn('replication', 'why', limited) })?.cause).toEqual(limited);
});

test('a later error of the link does not hide the disk that stops the guest', () => {
  const disks = { subsystem: 'disks', message: 'full', cause: { code: 'no-space', node: 'n1' } } as const;
  const link = { subsystem: 'replication', message: 'failed to connect', cause: undefined };
  const engine = { state: 'solo' as const, errors: [disks, link] };
  expect(condition({ ...engine, disks_refuse: true })).toMatchObject({ reason: 'full', cause: disks.cause });
  expect(condition(engine)).toMatchObject({ reason: link.message });
});

test('the time is that of the loss or recovery of protection, and is unknown after a supervisor restart', () => {
  const history = new ConditionHistory();
  const times = (
    ['protected', 'frozen', 'solo', 'syncing', 'protected', 'in-sync', 'protected'] as const
  ).map((state, at) => {
    history.see(condition({ state }), at);
    return history.current?.since_ms;
  });
  expect(times).toEqual([null, 1, 1, 1, 4, undefined, 6]);
});

test('the attribute round-trips and stays one bounded line', () => {
  const frozen = {
    name: 'frozen',
    since_ms: 1_767_323_045_000,
    reason: 'lost: reset since 1 2Z: x',
  } as const;
  expect(parseCondition(formatCondition(frozen))).toEqual(frozen);
  expect(formatCondition({ name: 'unhealthy', since_ms: null, reason: 'a\n'.repeat(999) })).toMatch(
    /^.{1,4200}$/,
  );
  expect(parseCondition('newer-condition: x')).toBeUndefined();
});
