// Counts KVM and dirty-tracking events in the text of an ftrace buffer.

export interface Counts {
  /** UFFDIO_WRITEPROTECT ioctls. */
  write_protects: number;
  /** KVM_CLEAR_DIRTY_LOG ioctls. */
  log_clears: number;
  /** UFFDIO_CONTINUE ioctls. */
  minor_faults: number;
  /** Calls of kvm_flush_remote_tlbs(). */
  tlb_flushes: number;
  /** PAGEMAP_SCAN ioctls. */
  scans: number;
  /** Nested page faults on AMD, EPT violations on Intel. */
  nested_faults: number;
  /** KVM ioctls that waited for at least one SRCU grace period. */
  srcu_ioctls: number;
}

/** The name of the probes on the functions that wait for a grace period. */
export const SRCU_PROBE = 'kemari_srcu';
export const FLUSH_PROBE = 'kemari_flush';

/** The type and number of an ioctl are the low 16 bits of its request. */
const UFFDIO_WRITEPROTECT = 0xaa06;
const UFFDIO_CONTINUE = 0xaa07;
const KVM_CLEAR_DIRTY_LOG = 0xaec0;
const PAGEMAP_SCAN = 0x6610;
const KVM_TYPE = 0xae;

/** The thread id, the event and its fields. A thread's name may contain spaces and dashes. */
const EVENT = /-(\d+) +\[\d+\] \S+ +[\d.]+: (\w+)(.*)/g;

/** @throws if the buffer has overflowed */
export function countEvents(trace: string): Counts {
  const [, kept, written] = /entries-in-buffer\/entries-written: (\d+)\/(\d+)/.exec(trace) ?? [];
  if (kept === undefined || kept !== written) {
    throw new Error(
      `the trace buffer kept ${kept ?? '?'} of ${written ?? '?'} events; stop other VMs on this host`,
    );
  }
  const counts = {
    write_protects: 0,
    log_clears: 0,
    minor_faults: 0,
    tlb_flushes: 0,
    scans: 0,
    nested_faults: 0,
    srcu_ioctls: 0,
  };
  /** The threads inside a KVM ioctl that has not waited yet. */
  const inKvmIoctl = new Set<string>();
  for (const [, thread = '', event, fields = ''] of trace.matchAll(EVENT)) {
    if (event === 'kvm_page_fault') counts.nested_faults += 1;
    else if (event === FLUSH_PROBE) counts.tlb_flushes += 1;
    else if (event === SRCU_PROBE) counts.srcu_ioctls += Number(inKvmIoctl.delete(thread));
    else if (event === 'sys_ioctl') {
      // The return from an ioctl has no `cmd` field.
      const request = parseInt(/cmd: (\w+)/.exec(fields)?.[1]?.slice(-4) ?? '0', 16);
      if (request === UFFDIO_WRITEPROTECT) counts.write_protects += 1;
      if (request === KVM_CLEAR_DIRTY_LOG) counts.log_clears += 1;
      if (request === UFFDIO_CONTINUE) counts.minor_faults += 1;
      if (request === PAGEMAP_SCAN) counts.scans += 1;
      if (request >> 8 === KVM_TYPE) inKvmIoctl.add(thread);
      else inKvmIoctl.delete(thread);
    }
  }
  return counts;
}
