// The metrics of `--machines`.
import type { Field } from '../report/fields.js';

export const MACHINES_FIELD_NAMES = ['kvm_vcpu_sleeps', 'kvm_cpu_release_ratio'] as const;

export const MACHINES_FIELDS: readonly Field[] = [
  {
    name: 'kvm_vcpu_sleeps',
    title: "sleeps of QEMU's main thread for each vCPU",
    unit: 'per checkpoint',
    measure: 'machines-kvm',
    target: { most: 2.3 },
  },
  {
    name: 'kvm_cpu_release_ratio',
    title: "QEMU's CPU time per checkpoint, 8 vCPUs",
    unit: '× the last release',
    measure: 'machines-release',
    target: { most: 1 },
  },
];
