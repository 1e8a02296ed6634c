import { expect, test } from 'vitest';
import { machinesTable, sleepsPerVcpu, type MachineCost } from './table.js';
import { parseQemuUsage } from './usage.js';

const COST: MachineCost = {
  qemu: '7.2',
  accel: 'kvm',
  chipset: 'q35',
  vcpus: 1,
  pause_us: 900,
  cpu_us: 1050,
  sleeps: 4,
};

test('adds the CPU time of all threads, and counts only voluntary switches', () => {
  const text =
    '3000 7 1\n5000 9 2\nName:\tqemu\nnonvoluntary_ctxt_switches:\t9\nvoluntary_ctxt_switches:\t28';
  expect(parseQemuUsage(text)).toEqual({ cpu_us: 8, sleeps: 28 });
  expect(() => parseQemuUsage('voluntary_ctxt_switches:\t28')).toThrow(/no scheduler statistics/);
});

test('the sleeps per vCPU are the slope from the smallest to the largest guest', () => {
  expect(sleepsPerVcpu([COST, { vcpus: 8, sleeps: 40 }, { vcpus: 16, sleeps: 49 }])).toBe(3);
  expect(sleepsPerVcpu([])).toBeNaN();
});

test('the table has one row for each machine, and CPU times only under KVM', () => {
  const table = machinesTable([COST, { ...COST, vcpus: 8, pause_us: 1700 }, { ...COST, accel: 'tcg' }]);
  expect(table).toMatch(/QEMU 7\.2, KVM, q35 │ 0\.90 \(1\.05\) │ +│ 1\.70 \(1\.05\) │/);
  expect(table).toMatch(/QEMU 7\.2, TCG, q35 │ 0\.90 +│/);
});
