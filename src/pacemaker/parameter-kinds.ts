// Parsers for parameter values. All ignore surrounding white space. Keywords and units are case-insensitive.

/** A value, or an error text that completes the sentence "parameter NAME ...". */
export type Parsed<T> = { readonly value: T } | { readonly error: string };

/** The syntax of a parameter. */
export interface Kind<T> {
  /** The content type in the metadata. OCF 1.1 also has `select`, but ocf-tester's DTD rejects it. */
  readonly type: 'string' | 'integer' | 'boolean';
  /** Describes the valid values in the reference pages, if `type` is too vague. */
  readonly noun?: string;
  /** The valid keywords of an enumeration. */
  readonly words?: readonly T[];
  parse(text: string): Parsed<T>;
}

export function refused(expected: string, text: string): { readonly error: string } {
  return { error: `must be ${expected}, not "${text.length <= 80 ? text : `${text.slice(0, 80)}…`}"` };
}

function keyword(text: string): string {
  return text.trim().toLowerCase();
}

/** Splits a list of `NAME:VALUE` or `NAME=VALUE` entries at semicolons, commas and white space. */
export function listEntries(text: string): string[] {
  return text
    .replaceAll(/\s+/g, ' ')
    .replaceAll(/(^|[;, ])([\w.-]+) ?([:=]) ?/g, '$1$2$3')
    .split(/[;, ]/)
    .filter((entry) => entry !== '');
}

/** Also accepts an empty value, for a parameter whose default is determined at run time. */
export function optional<T>(kind: Kind<T>): Kind<T | undefined> {
  return { ...kind, parse: (text) => (text.trim() === '' ? { value: undefined } : kind.parse(text)) };
}

const ABSOLUTE_PATH = /^\/[^\p{Cc}]{1,1023}$/u;

export function path(example: string): Kind<string> {
  return {
    type: 'string',
    noun: 'absolute path',
    parse(text) {
      const value = text.trim();
      return ABSOLUTE_PATH.test(value) ? { value } : refused(`an absolute path such as ${example}`, text);
    },
  };
}

export function paths(example: string, max: number): Kind<readonly string[]> {
  return {
    type: 'string',
    noun: `up to ${max} absolute paths`,
    parse(text) {
      const value = text.split(/\s+/).filter((one) => one !== '');
      const invalid = value.find((one) => !ABSOLUTE_PATH.test(one));
      if (invalid !== undefined)
        return refused(`absolute paths separated by spaces, such as ${example}`, invalid);
      return value.length <= max
        ? { value }
        : { error: `names ${value.length} scripts: at most ${max} are allowed` };
    },
  };
}

export const resourceNames: Kind<readonly string[]> = {
  type: 'string',
  noun: 'resource names',
  parse(text) {
    const value = text.split(/[;,\s]+/).filter((one) => one !== '');
    const invalid = value.find((one) => !/^\w[\w.-]{0,63}$/.test(one));
    return invalid === undefined ? { value } : refused('resource names such as "db ldap"', invalid);
  },
};

export function oneOf<const T extends string>(...words: readonly T[]): Kind<T> {
  return {
    type: 'string',
    words,
    parse(text) {
      const value = words.find((word) => word === keyword(text));
      return value === undefined ? refused(`one of ${words.join(', ')}`, text) : { value };
    },
  };
}

/** Like `oneOf`, but gives a remedy for keywords that other agents accept and this one does not. */
export function oneOfKnown<const T extends string>(
  words: readonly T[],
  unsupported: readonly string[],
  remedy: string,
): Kind<T> {
  const kind = oneOf(...words);
  return {
    ...kind,
    parse: (text) =>
      unsupported.includes(keyword(text)) ? { error: `is ${keyword(text)}, ${remedy}` } : kind.parse(text),
  };
}

/** `shared`: all nodes open the same storage. `replicated`: each node has a copy. `auto`: shared, if that can be verified. */
export type DiskMode = 'auto' | 'shared' | 'replicated';

/** One mode for all disks, or modes by target name. Disks that are not listed use `auto`. */
export type DiskModes = DiskMode | ReadonlyMap<string, DiskMode>;

const diskMode = oneOf('auto', 'shared', 'replicated');

export const diskModes: Kind<DiskModes> = {
  type: 'string',
  parse(text) {
    if (!/[:=]/.test(text)) return diskMode.parse(text);
    const found = new Map<string, DiskMode>();
    for (const entry of listEntries(text)) {
      const [, name, word = ''] = /^([a-z]{3,5})[:=]([a-z]+)$/.exec(keyword(entry)) ?? [];
      const mode = diskMode.parse(word);
      if (name === undefined || 'error' in mode)
        return refused(
          'shared, replicated, or disks and their modes such as "vda:replicated;vdb:shared"',
          entry,
        );
      if (found.has(name)) return { error: `names ${name} twice: remove one` };
      found.set(name, mode.value);
    }
    return { value: found };
  },
};

export const hostNameSuffix: Kind<string> = {
  type: 'string',
  parse(text) {
    const value = text.trim();
    return /^[A-Za-z0-9.-]{0,63}$/.test(value)
      ? { value }
      : refused('a host name suffix such as -sync', text);
  },
};

/** Pacemaker's boolean values. */
const YES: readonly string[] = ['true', 'yes', 'on', 'y', '1'];
const NO: readonly string[] = ['false', 'no', 'off', 'n', '0'];

export const flag: Kind<boolean> = {
  type: 'boolean',
  parse(text) {
    if (YES.includes(keyword(text))) return { value: true };
    return NO.includes(keyword(text)) ? { value: false } : refused('true or false', text);
  },
};
