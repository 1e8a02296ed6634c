// npm run bench -- --kvm: counts the KVM and dirty-tracking events of each checkpoint.
import type { Results } from '../report/results.js';
import type { Settings } from '../settings.js';
import type { KvmGuest } from './guest.js';
import type { Counts } from './trace.js';
import { Tracer } from './tracer.js';

export interface KvmBenchmark {
  readonly name: string;
  readonly title: string;
  readonly run: (guest: KvmGuest, settings: Settings, results: Results) => Promise<void>;
}

type PerEpoch = Counts & { pages: number; packets: number };

const TITLES: Readonly<Record<keyof PerEpoch, string>> = {
  pages: 'pages sent',
  packets: 'packets released',
  write_protects: 'write-protect calls',
  tlb_flushes: 'TLB flushes',
  scans: 'scans',
  nested_faults: 'nested page faults',
  srcu_ioctls: 'ioctls that wait for SRCU',
};
const KEYS = Object.keys(TITLES) as (keyof PerEpoch)[];

/** Returns the mean counts per checkpoint. The warm-up lets the tracker learn the working set. */
async function countPerEpoch(guest: KvmGuest, { kvm_epochs }: Settings): Promise<PerEpoch> {
  const tracer = new Tracer();
  try {
    await guest.advance('released_packets', kvm_epochs);
    const before = await guest.status();
    tracer.start();
    await guest.advance('checkpoints', kvm_epochs);
    const after = await guest.status();
    tracer.stop();
    if (after.state !== 'protected') throw new Error(`the guest is ${after.state} instead of protected`);
    const totals: PerEpoch = {
      ...tracer.counts(),
      pages: after.checkpoint_pages - before.checkpoint_pages,
      packets: after.released_packets - before.released_packets,
    };
    if (totals.packets === 0) throw new Error('the guest sent no reply during the measurement');
    for (const key of KEYS) totals[key] /= after.checkpoints - before.checkpoints;
    return totals;
  } finally {
    tracer.close();
  }
}

async function measure(
  label: string,
  request: string,
  ...[guest, settings, results]: Parameters<KvmBenchmark['run']>
) {
  const counts = await guest.underLoad(request, () => countPerEpoch(guest, settings));
  for (const key of KEYS) results.record(`${label}: ${TITLES[key]}`, 'per checkpoint', [counts[key]]);
  return counts;
}

export const KVM: readonly KvmBenchmark[] = [
  {
    name: 'kvm-replies',
    title: 'events per checkpoint, one request at a time',
    async run(guest, settings, results) {
      const counts = await measure('replies', 'pages 0', guest, settings, results);
      results.figure('kvm_write_protects', counts.write_protects);
      results.figure('kvm_tlb_flushes', counts.tlb_flushes);
      results.figure('kvm_scans', counts.scans);
      results.figure('kvm_nested_faults', counts.nested_faults);
      results.figure('kvm_srcu_ioctls', counts.srcu_ioctls);
    },
  },
  {
    name: 'kvm-writes',
    title: 'events per checkpoint, each request writes the next 64 pages of 32 MiB',
    async run(guest, settings, results) {
      await measure('writes', 'pages 64', guest, settings, results);
    },
  },
];
