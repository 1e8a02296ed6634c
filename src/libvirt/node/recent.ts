import { monotonic } from '../../common/clock.js';
import type { LocalDomain } from '../domain.js';
import { libvirtLimits } from '../limits.js';

/** Lets concurrent and closely spaced calls for one domain share a result. `read` must not throw. */
export function sharingRecent<Result>(
  read: (domain: LocalDomain) => Promise<Result>,
): (domain: LocalDomain) => Promise<Result> {
  const readings = new Map<
    string,
    { readonly result: Promise<Result>; readonly pid: number; until: number }
  >();
  return (domain) => {
    const known = readings.get(domain.resource);
    if (known?.pid === domain.qemu_pid && monotonic() < known.until) return known.result;
    const reading = { result: read(domain), pid: domain.qemu_pid, until: Infinity };
    void reading.result.then(() => (reading.until = monotonic() + libvirtLimits.local_valid_ms));
    readings.set(domain.resource, reading);
    return reading.result;
  };
}
