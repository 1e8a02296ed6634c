import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { CHECKS, FAULTS } from '../../src/selftest/checks.js';
import {
  describeReport,
  reportOf,
  requireKvm,
  type Results,
  type Subject,
} from '../../src/selftest/report.js';

const SUBJECT: Subject = {
  ...{ kemari: '0.3.0', kernel: '6.12', host_cpu: 'EPYC', emulator: '/usr/bin/qemu', qemu: '10.0.0' },
  ...{ machine: 'pc-q35-10.0', cpu: 'max', injected: null },
};
const PASSED = Object.fromEntries(Object.keys(CHECKS).map((id) => [id, { result: 'passed', detail: null }]));

function report(checks: Results['checks']) {
  const figures = { pause_us: null, floor_us: null, reply_us: null, unprotected_reply_us: null };
  return reportOf(SUBJECT, { selection: null, checks, figures }, 9);
}

test('a skipped check neither passes nor fails the test', () => {
  const text = describeReport(report({ ...PASSED, tsc: { result: 'skipped', detail: 'no KVM' } }));
  expect(text).toContain('skip  tsc: a load advances the TSC (no KVM)\n');
  expect(text).toContain('The selftest passed in 9 s: 24 passed, 0 failed, 1 skipped.');
});

test('the measurement of a large guest names its own tracker', () => {
  const scattered_writes = {
    ...{ memory_mib: 8192, vcpus: 4, tracker: 'kvm-log', tracker_reason: null, pages_per_s: 19_990 },
    ...{ pause_us: { p50: 1250, p99: 3000, max: 9000 }, reply_us: { p50: 2500, p99: 6000, max: 9900 } },
  };
  const text = describeReport({ ...report(PASSED), tracker: 'pagemap-scan', scattered_writes });
  expect(text).toContain(`tracker      pagemap-scan

A guest with 8192 MiB and 4 vCPUs wrote 19990 scattered pages per second:
tracker      kvm-log
pause        1.25 ms (99%: 3.00 ms)
reply        2.50 ms (99%: 6.00 ms)
`);
});

test('a warning has a remedy, but does not fail the test', () => {
  const detail = 'a load changes MSR 0x140';
  const text = describeReport(report({ ...PASSED, 'kvm-state': { result: 'warning', detail } }));
  expect(text).toMatch(/^WARN {2}kvm-state: .+ \(a load changes MSR 0x140\)\n {6}do: test a move/m);
  expect(text).toContain('The selftest passed in 9 s: 24 passed, 0 failed, 0 skipped, 1 with a warning.');
});

test('a failed check fails the test and has a remedy', () => {
  const failed = report({ ...PASSED, ram: { result: 'failed', detail: 'one\npage' } });
  expect(failed.result).toBe('failed');
  expect(describeReport(failed)).toMatch(/^FAIL {2}ram: .+ \(one\\u\{a\}page\)\n {6}do: run kemari/m);
});

test.for([
  ['tcg', 'cannot open /dev/kvm', 'failed'],
  ['kvm', null, 'passed'],
] as const)('where KVM has passed before, %s with the reason %s has %s', ([accel, accel_reason, result]) => {
  const { figures } = report(PASSED);
  const selection = { accel, accel_reason, tracker: 'pagemap-scan', tracker_reason: null };
  expect(reportOf(SUBJECT, requireKvm({ selection, checks: PASSED, figures }), 9).result).toBe(result);
});

test('the test does not pass if a check was not reached', () => {
  const { result, checks } = report({ start: { result: 'passed', detail: null } });
  expect(result).toBe('failed');
  expect(checks.at(-1)).toMatchObject({ result: 'skipped', detail: 'not reached' });
});

test.for([
  { file: 'results.rs', name: 'Check', ours: Object.keys(CHECKS) },
  { file: 'fault.rs', name: 'Fault', ours: FAULTS },
])("the engine's enum $name has the same values", ({ file, name, ours }) => {
  const source = readFileSync(new URL(`../../native/src/selftest/${file}`, import.meta.url), 'utf8');
  const body = new RegExp(`pub enum ${name} \\{(.*?)\\n\\}`, 's').exec(source)?.[1] ?? '';
  const variants = [...body.matchAll(/^ +(\w+),$/gm)].map(([, variant = '']) => variant);
  expect(variants.map((variant) => variant.replace(/(?<=.)[A-Z]/g, '-$&').toLowerCase())).toEqual(ours);
});
