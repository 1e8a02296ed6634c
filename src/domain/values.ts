// Parsers for attribute values and element text. Each returns undefined if the value is absent or was refused.
import { isPrintable } from '../common/printable.js';
import { excerpt, type ElementReader } from './element-reader.js';
import type { Properties } from './vm.js';

type Text = string | undefined;
type Range = readonly [least: number, most: number];

const MIB = 1n << 20n;

export const ON_OFF = ['on', 'off'] as const;
export const YES_NO = ['yes', 'no'] as const;

export function matching(element: ElementReader, value: Text, pattern: RegExp, expected: string): Text {
  if (value === undefined || pattern.test(value)) return value;
  element.invalid(`has "${excerpt(value)}": write ${expected}`);
  return undefined;
}

/** Parses a decimal or 0x-prefixed number. */
export function wholeNumber(
  element: ElementReader,
  value: Text,
  what: string,
  [least, most]: Range,
): number | undefined {
  if (value === undefined) return undefined;
  const number = /^(\d{1,15}|0x[0-9a-f]{1,8})$/i.test(value) ? Number(value) : Number.NaN;
  if (number >= least && number <= most) return number;
  const expected = least === most ? least : `a whole number from ${least} to ${most}`;
  element.invalid(`has ${what} "${excerpt(value)}": write ${expected}`);
  return undefined;
}

export function numberAttribute(
  element: ElementReader | undefined,
  name: string,
  range: Range,
): number | undefined {
  return element && wholeNumber(element, element.attribute(name), name, range);
}

export function requiredNumber(
  element: ElementReader | undefined,
  name: string,
  range: Range,
  example = range[0],
): number | undefined {
  return element && wholeNumber(element, element.required(name, String(example)), name, range);
}

/** In libvirt, K and KiB are 1024 bytes and KB is 1000 bytes. Case does not matter. */
function bytesPerUnit(unit: string): bigint | undefined {
  if (/^(b|bytes?)$/.test(unit)) return 1n;
  const [, prefix, suffix] = /^([kmgt])(b|ib)?$/.exec(unit) ?? [];
  if (prefix === undefined) return undefined;
  return (suffix === 'b' ? 1000n : 1024n) ** BigInt('kmgt'.indexOf(prefix) + 1);
}

/** Parses a memory size and rounds it up to whole MiB, as libvirt does. */
export function sizeMib(
  element: ElementReader | undefined,
  [least, most]: Range,
  defaultUnit = 'KiB',
): number | undefined {
  if (!element) return undefined;
  const scale = bytesPerUnit((element.attribute('unit') ?? defaultUnit).toLowerCase());
  const text = element.text();
  if (scale === undefined || !/^\d{1,15}$/.test(text)) {
    element.invalid(`has "${excerpt(text)}": write a whole number with a unit, such as unit='MiB'`);
    return undefined;
  }
  const bytes = BigInt(text) * scale;
  const mib = Number((bytes + MIB - 1n) / MIB);
  if (mib >= least && mib <= most) return mib;
  element.invalid(`is ${bytes} bytes: write a size from ${least} to ${most} MiB`);
  return undefined;
}

export function absolutePath(element: ElementReader, path: Text): Text {
  return matching(element, path, /^\/\P{Cc}{1,1023}$/u, 'an absolute path of at most 1024 characters');
}

/** Parses the text of an element as a path. */
export function pathText(element: ElementReader | undefined): Text {
  return element && absolutePath(element, element.text());
}

export function singleLine(element: ElementReader | undefined, lengthMax: number): Text {
  if (!element) return undefined;
  const text = element.text();
  if (!isPrintable(text)) element.invalid('has a line break or a control character: write one line of text');
  else if (text.length > lengthMax) element.invalid(`has more than ${lengthMax} characters: shorten it`);
  else return text;
  return undefined;
}

/** Parses the name of a CPU model, CPU feature or machine type. */
export function qemuName(element: ElementReader, name: Text, example: string): Text {
  return matching(
    element,
    name,
    /^[A-Za-z0-9][\w.+-]{0,63}$/,
    `a name of at most 64 letters, digits and "_.+-", such as ${example}`,
  );
}

/** Converts values to QEMU properties and leaves out the undefined ones. */
export function properties(values: Readonly<Record<string, string | number | undefined>>): Properties {
  return Object.fromEntries(
    Object.entries(values).flatMap(([name, value]) => (value === undefined ? [] : [[name, String(value)]])),
  );
}

/** Refuses each item whose description, such as "boot order 1", equals that of an earlier item. */
export function refuseDuplicates<T extends { readonly element: ElementReader }>(
  items: readonly T[],
  describe: (item: T) => Text,
): void {
  const lines = new Map<string, number>();
  for (const item of items.toSorted((one, other) => one.element.line - other.element.line)) {
    const description = describe(item);
    if (!description) continue;
    const line = lines.get(description);
    if (line === undefined) lines.set(description, item.element.line);
    else item.element.invalid(`repeats the ${description} of line ${line}: change one of them`);
  }
}
