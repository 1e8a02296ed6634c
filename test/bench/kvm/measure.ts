// npm run bench -- --kvm: counts the KVM and dirty-tracking events of each checkpoint, and compares the pauses of two trackers.
import { pauseRow, type Pauses } from '../report/checkpoints.js';
import type { Results } from '../report/results.js';
import type { Settings } from '../settings.js';
import type { Testbed } from '../testbed/testbed.js';
import { KVM_MACHINES, KvmGuest } from './guest.js';
import type { Counts } from './trace.js';
import { Tracer } from './tracer.js';

export interface KvmBenchmark {
  readonly name: string;
  readonly title: string;
  readonly run: (testbed: Testbed, settings: Settings, results: Results) => Promise<void>;
}

type PerEpoch = Counts & { pages: number; packets: number };

const TITLES: Readonly<Record<keyof PerEpoch, string>> = {
  pages: 'pages sent',
  packets: 'packets released',
  write_protects: 'write-protect calls',
  log_clears: 'clears of the dirty log',
  minor_faults: 'minor faults',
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

/** The request of each load. The second writes the next 64 pages of 32 MiB. */
const REQUESTS = { replies: 'pages 0', writes: 'pages 64' };

async function recordEvents(
  guest: KvmGuest,
  load: keyof typeof REQUESTS,
  settings: Settings,
  results: Results,
): Promise<PerEpoch> {
  const counts = await guest.underLoad(REQUESTS[load], () => countPerEpoch(guest, settings));
  const { accel, tracker } = await guest.status();
  results.accel = accel;
  for (const key of KEYS)
    results.record(`${tracker}, ${load}: ${TITLES[key]}`, 'per checkpoint', [counts[key]]);
  return counts;
}

/** Returns the median pause in milliseconds, without tracing. */
async function recordPause(
  guest: KvmGuest,
  label: string,
  settings: Settings,
  results: Results,
): Promise<number> {
  const rounds: Pauses[] = [];
  await guest.underLoad(REQUESTS.replies, async () => {
    await guest.advance('released_packets', settings.kvm_epochs);
    while (rounds.length < settings.rounds) rounds.push(await guest.pauses(settings.kvm_epochs));
  });
  const row = pauseRow(label, rounds);
  results.pauses.push(row);
  return row.whole.p50_ms;
}

export const KVM: readonly KvmBenchmark[] = [
  {
    name: 'kvm-replies',
    title: 'events per checkpoint, one request at a time',
    async run(testbed, settings, results) {
      const counts = await KvmGuest.use(testbed, KVM_MACHINES.replies, (guest) =>
        recordEvents(guest, 'replies', settings, results),
      );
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
    async run(testbed, settings, results) {
      await KvmGuest.use(testbed, KVM_MACHINES.writes, (guest) =>
        recordEvents(guest, 'writes', settings, results),
      );
    },
  },
  {
    name: 'kvm-log',
    title: 'events and pauses with tracker=kvm-log',
    async run(testbed, settings, results) {
      const small_ms = await KvmGuest.use(testbed, KVM_MACHINES.log, async (guest) => {
        const pause_ms = await recordPause(guest, 'kvm-log, 128 MiB', settings, results);
        for (const load of ['replies', 'writes'] as const) await recordEvents(guest, load, settings, results);
        return pause_ms;
      });
      const large_ms = await KvmGuest.use(testbed, KVM_MACHINES.large, (guest) =>
        recordPause(guest, 'kvm-log, 2 GiB', settings, results),
      );
      results.figure('kvm_log_ram_ratio', large_ms / small_ms);
      // This guest comes last, because it needs Linux 6.7.
      const scan_ms = await KvmGuest.use(testbed, KVM_MACHINES.scan, (guest) =>
        recordPause(guest, 'pagemap-scan, 128 MiB', settings, results),
      );
      results.figure('kvm_log_pause_ratio', small_ms / scan_ms);
    },
  },
];
