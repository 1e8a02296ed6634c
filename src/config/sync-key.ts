import {
  createHash,
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
} from 'node:crypto';
import { constants } from 'node:fs';
import { link, mkdir, open, rename, rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import { AgentError, messageOf, systemCodeOf } from '../common/error.js';
import { limits } from '../common/limits.js';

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
  const temporary = `${path}.${process.pid}.new`;
  try {
    await mkdir(dirname(path), { recursive: true, mode: 0o755 });
    const file = await open(temporary, 'wx', 0o600);
    try {
      // The umask may have removed the owner's permissions.
      await file.chmod(0o600);
      await file.writeFile(privateKey.export({ type: 'pkcs8', format: 'pem' }));
      await file.sync();
    } finally {
      await file.close();
    }
    // Unlike rename(2), link(2) fails if the file exists.
    await (replace ? rename(temporary, path) : link(temporary, path).catch(refuseTaken(path)));
  } catch (error) {
    if (error instanceof AgentError) throw error;
    throw new AgentError(
      'not-permitted',
      `${path} cannot be written (${messageOf(error)}): run this as root`,
      {
        cause: error,
      },
    );
  } finally {
    await rm(temporary, { force: true }).catch(() => undefined);
  }
  return fingerprintOf(privateKey);
}

function refuseTaken(path: string): (error: unknown) => never {
  return (error) => {
    if (systemCodeOf(error) !== 'EEXIST') throw error;
    throw new AgentError(
      'refused',
      `${path} already exists: copy it to the other nodes, or replace it with --force and copy the new key`,
      { cause: error },
    );
  };
}

async function readKey(path: string): Promise<{ pem: string; mode: number; uid: number }> {
  // Without O_NONBLOCK, opening a FIFO blocks until it has a writer.
  const file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
  try {
    const stat = await file.stat();
    if (!stat.isFile() || stat.size > limits.key_bytes) throw new Error('not a key file');
    return { pem: await file.readFile('utf8'), mode: stat.mode & 0o7777, uid: stat.uid };
  } finally {
    await file.close();
  }
}

/**
 * Checks the key's permissions and format. The engine repeats these checks.
 * @returns the fingerprint
 * @throws AgentError missing-requirement
 */
export async function checkSyncKey(path: string): Promise<string> {
  const failure = (what: string, cause?: unknown) =>
    new AgentError('missing-requirement', `the sync key ${path} ${what}`, { cause });
  const key = await readKey(path).catch((error: unknown) => {
    throw systemCodeOf(error) === 'ENOENT'
      ? failure(`does not exist: ${remedy}`, error)
      : failure(`cannot be read (${messageOf(error)}): ${remedy}`, error);
  });
  if ((key.mode & 0o077) !== 0 || (key.uid !== 0 && key.uid !== process.geteuid?.())) {
    const mode = key.mode.toString(8).padStart(4, '0');
    throw failure(
      `is not private (mode ${mode}, owner ${key.uid}): chown root and chmod 600 it; replace it if exposed`,
    );
  }
  try {
    const parsed = createPrivateKey(key.pem);
    if (parsed.asymmetricKeyType !== 'ed25519') throw new Error('not an Ed25519 key');
    return fingerprintOf(parsed);
  } catch (error) {
    throw failure(`is invalid: ${remedy} (${messageOf(error)})`, error);
  }
}
