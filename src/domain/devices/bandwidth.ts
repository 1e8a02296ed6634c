// Reads the rate limits of an interface. Release 0.2.0 ran any <bandwidth>, so an invalid one is a notice.
import type { ElementReader } from '../element-reader.js';
import type { Port, RateLimit } from '../port.js';

/** nftables cannot represent a higher rate. */
const VALUE_MAX = 16_000_000;
/** libvirt passes its numbers to tc, whose kilobyte has 1000 bytes in a rate and 1024 in a size. */
const RATE_UNIT = 1000;
const SIZE_UNIT = 1024;

function readLimit(element: ElementReader | undefined): RateLimit | undefined {
  if (!element) return undefined;
  if (element.attribute('floor') !== undefined) element.adapt('rate-floor', ['floor']);
  const names = ['average', 'peak', 'burst'];
  const values = names.map((name) => element.attribute(name) ?? '0');
  if (!values.every((value) => /^\d+$/.test(value) && Number(value) <= VALUE_MAX)) {
    element.adapt('invalid-bandwidth', names);
    return undefined;
  }
  // Zero means that there is no limit.
  const [average, peak, burst] = values.map(Number);
  if (!average) return undefined;
  return {
    average_bytes_per_s: average * RATE_UNIT,
    ...(peak ? { peak_bytes_per_s: peak * RATE_UNIT } : {}),
    ...(burst ? { burst_bytes: burst * SIZE_UNIT } : {}),
  };
}

export function readBandwidth(nic: ElementReader): Pick<Port, 'inbound' | 'outbound'> {
  const elements = nic.children('bandwidth');
  const [inbound, outbound] = ['inbound', 'outbound'].map((name) =>
    readLimit(elements[0]?.children(name)[0]),
  );
  for (const element of elements) element.skipRest();
  return { ...(inbound && { inbound }), ...(outbound && { outbound }) };
}
