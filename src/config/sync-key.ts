import {
  createHash,
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
} from 'node:crypto';
import { AgentError, messageOf } from '../common/error.js';
import { readKeyFile, writeKeyFile } from '../common/key-file.js';

/** The default path of the shared key. */
export const syncKeyPath = '/etc/kemari/sync.key';

const remedy = 'copy it from the peer or run "kemari keygen"';

/**
 * The SHA-256 of the public key in DER format, as the engine logs it. Equivalent to `openssl pkey -in FILE -pubout
 * -outform DER | sha256sum`.
 */
export function fingerprintOf(key: KeyObject): string {
  const publicKey = key.type === 'public' ? key : createPublicKey(key);
  return `SHA256:${createHash('sha256')
    .update(publicKey.export({ type: 'spki', format: 'der' }))
    .digest('hex')}`;
}

/**
 * Atomically creates an Ed25519 key file with mode 0600.
 * @returns the fingerprint
 * @throws AgentError refused: the file exists and `replace` is false; not-permitted: the write failed
 */
export async function makeSyncKey(path: string, replace: boolean): Promise<string> {
  const { privateKey } = generateKeyPairSync('ed25519');
  await writeKeyFile(path, privateKey.export({ type: 'pkcs8', format: 'pem' }), replace);
  return fingerprintOf(privateKey);
}

/**
 * Checks the key's permissions and format. The engine repeats these checks.
 * @returns the fingerprint
 * @throws AgentError missing-requirement
 */
export async function checkSyncKey(path: string): Promise<string> {
  const pem = await readKeyFile('sync key', path, remedy);
  try {
    const parsed = createPrivateKey(pem);
    if (parsed.asymmetricKeyType !== 'ed25519') throw new Error('not an Ed25519 key');
    return fingerprintOf(parsed);
  } catch (error) {
    const message = `the sync key ${path} is invalid: ${remedy} (${messageOf(error)})`;
    throw new AgentError('missing-requirement', message, { cause: error });
  }
}
