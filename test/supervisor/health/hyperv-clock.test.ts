import { expect, test } from 'vitest';
import { hypervClockHazard } from '../../../src/supervisor/health/hyperv-clock.js';

const HIDDEN = 'qemu64,hv-time=on,kvm=off';

test.for([
  ['pc-q35-5.1', HIDDEN, 'kvm', ['n2'], 'n2'],
  ['pc-i440fx-2.12', 'qemu64,kvmclock=off,hv-time=on', 'kvm', ['n1', 'n2'], 'n1'],
  ['pc-q35-4.0.1', HIDDEN, 'kvm', ['n2'], 'n2'],
  ['pc-q35-5.1', HIDDEN, 'kvm', [], undefined],
  ['pc-q35-5.1', HIDDEN, 'tcg', ['n2'], undefined],
  ['pc-q35-5.2', HIDDEN, 'kvm', ['n2'], undefined],
  ['pc-q35-10.0', HIDDEN, 'kvm', ['n2'], undefined],
  ['q35', HIDDEN, 'kvm', ['n2'], undefined],
  ['pc-q35-5.1', 'qemu64,hv-time=on', 'kvm', ['n2'], undefined],
  ['pc-q35-5.1', 'qemu64,kvm=off', 'kvm', ['n2'], undefined],
] as const)('%s with %s under %s, and old engines on %j: %s', ([type, cpu, accel, outdated, node]) => {
  expect(hypervClockHazard({ accel, machine: { type, cpu }, outdated })?.cause?.node).toBe(node);
});
