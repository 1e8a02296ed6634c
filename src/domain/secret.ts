// A domain XML refers to a libvirt secret by its UUID or its usage. Kemari keeps the value in a file that is named after
// that reference.
import type { ElementReader } from './element-reader.js';

export const SECRETS_DIR = '/etc/kemari/secrets';
export const SECRET_TYPES = ['ceph', 'iscsi', 'passphrase'] as const;
/** NAME_MAX, less the suffix of a temporary file. */
const NAME_MAX = 240;
const UUID = /^([\da-f]{8})-?([\da-f]{4})-?([\da-f]{4})-?([\da-f]{4})-?([\da-f]{12})$/i;

export type SecretType = (typeof SECRET_TYPES)[number];

/** Exactly one of `uuid` and `usage` is defined. */
export interface SecretReference {
  readonly type: SecretType;
  readonly uuid: string | undefined;
  readonly usage: string | undefined;
  readonly file: string;
}

/** Parses the attributes of a <secret>. Returns undefined if they are invalid. */
export function secretReference(
  type: SecretType,
  uuid: string | undefined,
  usage: string | undefined,
): SecretReference | undefined {
  if (uuid !== undefined) {
    if (usage !== undefined || !UUID.test(uuid)) return undefined;
    const canonical = uuid.toLowerCase().replace(UUID, '$1-$2-$3-$4-$5');
    return { type, uuid: canonical, usage, file: `${SECRETS_DIR}/${canonical}` };
  }
  const escape = (character: string) => Buffer.from(character).toString('hex').replaceAll(/../g, '%$&');
  const name = `${type}-${(usage ?? '').replaceAll(/[^\w.-]/gu, escape)}`;
  return usage && name.length <= NAME_MAX ? { type, uuid, usage, file: `${SECRETS_DIR}/${name}` } : undefined;
}

/** Reads the <secret> in `parent`, and returns the path of its file. */
export function readSecret(parent: ElementReader, type: SecretType): string | undefined {
  const secret = parent.requiredChild('secret', `<secret type='${type}' usage='NAME'/>`);
  if (!secret) return undefined;
  secret.choice('type', [type]);
  const reference = secretReference(type, secret.attribute('uuid'), secret.attribute('usage'));
  if (!reference) secret.invalid("names no secret: write either uuid='UUID' or a short usage='NAME'");
  return reference?.file;
}
