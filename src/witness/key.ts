// The key that a cluster shares with its witness. It is independent of the sync key.
import { createHash, randomBytes } from 'node:crypto';
import { dirname, join } from 'node:path';
import { AgentError } from '../common/error.js';
import { readKeyFile, writeKeyFile } from '../common/key-file.js';

export const KEY_ID_BYTES = 8;
const SECRET_BYTES = 32;
const LABEL = 'kemari-witness-key-1';
const REMEDY = 'copy it from a node, or run "kemari keygen --witness"';

export interface WitnessKey {
  /** A hexadecimal digest of the secret. It may appear in logs. */
  readonly id: string;
  readonly secret: Buffer;
}

/** The nodes keep the witness key beside the sync key. */
export function witnessKeyPath(syncKeyPath: string): string {
  return join(dirname(syncKeyPath), 'witness.key');
}

export function witnessKeyOf(secret: Buffer): WitnessKey {
  return { id: createHash('sha256').update(secret).digest().toString('hex', 0, KEY_ID_BYTES), secret };
}

/** @throws AgentError refused: the file exists and `replace` is false; not-permitted: the write failed */
export async function makeWitnessKey(path: string, replace: boolean): Promise<WitnessKey> {
  const secret = randomBytes(SECRET_BYTES);
  await writeKeyFile(path, `${LABEL} ${secret.toString('hex')}\n`, replace);
  return witnessKeyOf(secret);
}

/** @throws AgentError missing-requirement */
export async function readWitnessKey(path: string): Promise<WitnessKey> {
  const text = await readKeyFile('witness key', path, REMEDY);
  const [, secret] = new RegExp(`^${LABEL} ([0-9a-f]{${2 * SECRET_BYTES}})$`).exec(text.trim()) ?? [];
  if (secret === undefined)
    throw new AgentError('missing-requirement', `the witness key ${path} is invalid: ${REMEDY}`);
  return witnessKeyOf(Buffer.from(secret, 'hex'));
}
