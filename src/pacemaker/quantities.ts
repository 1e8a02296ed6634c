// Parsers for numeric parameters: a decimal number and an optional, case-insensitive unit. Values are never rounded.
import { MIB } from '../common/ranges.js';
import { refused, type Kind } from './parameter-kinds.js';

type Units = readonly (readonly [pattern: RegExp, factor: number])[];

/** Returns the number multiplied by the factor of its unit, or NaN. */
function scaled(text: string, units: Units): number {
  const match = /^\+?(?=\.?\d)(\d{0,12})(?:\.(\d{1,9}))?\s*([^\d\s]*)$/.exec(text.trim());
  if (!match) return Number.NaN;
  const [, integer = '', fraction = '', unit = ''] = match;
  // A bare 1.000 may use the period as a thousands separator.
  if (unit === '' && /^[1-9]/.test(integer) && fraction.length === 3) return Number.NaN;
  const factor = units.find(([pattern]) => pattern.test(unit))?.[1] ?? Number.NaN;
  // Divide last: 1.001 * 1000 is not an integer in floating point.
  return (Number(integer + fraction) * factor) / 10 ** fraction.length;
}

function quantity(noun: string, units: Units, min: number, max: number, step = 1): Kind<number> {
  return {
    type: 'integer',
    noun,
    parse(text) {
      const value = scaled(text, units);
      return value >= min && value <= max && value % step === 0 ? { value } : refused(`a ${noun}`, text);
    },
  };
}

export function whole(min: number, max: number): Kind<number> {
  return quantity(`whole number from ${min} to ${max}`, [[/^$/, 1]], min, max);
}

export function percent(min: number, max: number): Kind<number> {
  return quantity(`whole percentage from ${min} to ${max}`, [[/^%?$/, 1]], min, max);
}

/** K, M and G are powers of 1024, as in QEMU and DRBD. */
function sizeUnits(suffix: string): Units {
  const unit = (prefix: string) => new RegExp(`^${prefix}i?b?${suffix}$`, 'i');
  return [
    [/^$/, 1],
    [unit('k'), 1 / 1024],
    [unit('m'), 1],
    [unit('g'), 1024],
  ];
}

/** A size in whole MiB, within a range in bytes. */
export function mebibytes(min_bytes: number, max_bytes: number): Kind<number> {
  const [min, max] = [Math.ceil(min_bytes / MIB), Math.floor(max_bytes / MIB)];
  return quantity(`whole number of MiB from ${min} to ${max}`, sizeUnits(''), min, max);
}

export function mebibytesPerSecond(min: number, max: number): Kind<number> {
  // In a rate, Mb usually means megabits. Refuse it rather than copy eight times too fast.
  const units: Units = [[/^[KMG]b/, Number.NaN], ...sizeUnits('(?:/s)?')];
  return quantity(`whole number of MiB/s from ${min} to ${max}`, units, min, max);
}

/** As in Pacemaker, a number without a unit is in seconds. */
const MICROSECONDS: Units = [
  [/^(?:[u\u00b5]s|usecs?|microseconds?)$/i, 1],
  [/^(?:ms|msecs?|milliseconds?)$/i, 1000],
  [/^(?:s|secs?|seconds?)?$/i, 1_000_000],
  [/^(?:m|mins?|minutes?)$/i, 60_000_000],
  [/^(?:h|hrs?|hours?)$/i, 3_600_000_000],
];

function formatTime(us: number): string {
  if (us === 0) return '0';
  if (us % 1_000_000 === 0) return `${us / 1_000_000}s`;
  return us % 1000 === 0 ? `${us / 1000}ms` : `${us}us`;
}

/** A duration in microseconds that is a multiple of `step_us`. */
export function time(step_us: 1 | 1000, min_us: number, max_us: number): Kind<number> {
  const noun = `time from ${formatTime(min_us)} to ${formatTime(max_us)}${step_us === 1 ? '' : ' in whole ms'}`;
  return { ...quantity(noun, MICROSECONDS, min_us, max_us, step_us), type: 'string' };
}

/** A duration in whole milliseconds. The value is in microseconds, like that of every duration. */
export function milliseconds(min_ms: number, max_ms: number): Kind<number> {
  return time(1000, min_ms * 1000, max_ms * 1000);
}

export function microseconds(min_us: number, max_us: number): Kind<number> {
  return time(1, min_us, max_us);
}
