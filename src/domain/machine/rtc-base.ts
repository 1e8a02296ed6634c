// The time at which the real-time clock starts. QEMU knows UTC and local time, so an offset becomes a time zone.
import type { ElementReader } from '../element-reader.js';
import type { Platform } from '../platform.js';

/** The largest offset that a POSIX time zone can have. */
const OFFSET_MAX_S = 24 * 3600;
const ZONE_NAME = /^[\w+-]{1,32}(\/[\w+-]{1,32}){0,3}$/;

export interface RtcBase {
  readonly isLocal: boolean;
  /** The value of TZ. Without it, local time is the host's. */
  readonly timezone?: string;
}

/** POSIX counts the offset westwards, so the sign is reversed. */
function zoneWithOffset(seconds: number): string | undefined {
  const size = Math.abs(seconds);
  if (!Number.isInteger(seconds) || size > OFFSET_MAX_S) return undefined;
  const parts = [size / 3600, (size / 60) % 60, size % 60].map((part) => Math.floor(part));
  return `RTC${seconds > 0 ? '-' : '+'}${parts.map((part) => String(part).padStart(2, '0')).join(':')}`;
}

export function readRtcBase(clock: ElementReader, { hardwareVersion }: Platform): RtcBase {
  const offset = clock.choice('offset', ['utc', 'localtime', 'variable', 'timezone']);
  const basis = clock.choice('basis', ['utc', 'localtime']);
  const isLocal = offset === 'localtime' || offset === 'timezone' || basis === 'localtime';
  const adjustment = clock.attribute('adjustment') ?? '0';
  const name = clock.attribute('timezone');
  if (name === undefined && ['0', 'reset'].includes(adjustment)) return { isLocal };

  let timezone: string | undefined;
  if (offset === 'timezone') timezone = ZONE_NAME.exec(name ?? '')?.[0];
  else if (!isLocal && name === undefined) timezone = zoneWithOffset(Number(adjustment));
  if (timezone !== undefined && hardwareVersion >= 2) return { isLocal: true, timezone };
  clock.adapt(timezone === undefined ? 'clock-offset' : 'clock-adjustment', ['adjustment', 'timezone']);
  return { isLocal };
}
