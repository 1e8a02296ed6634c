// Files that hold a secret key.
import { constants } from 'node:fs';
import { link, open, rename, rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import { mkdirDurably, syncFolderOf } from './durable-file.js';
import { AgentError, messageOf, systemCodeOf } from './error.js';
import { limits } from './limits.js';

/**
 * Creates a key file with mode 0600, atomically and durably.
 * @throws AgentError refused: the file exists and `replace` is false; not-permitted: the write failed
 */
export async function writeKeyFile(path: string, content: string | Buffer, replace: boolean): Promise<void> {
  const temporary = `${path}.${process.pid}.new`;
  try {
    await mkdirDurably(dirname(path), 0o755);
    const file = await open(temporary, 'wx', 0o600);
    try {
      // The umask may have removed the owner's permissions.
      await file.chmod(0o600);
      await file.writeFile(content);
      await file.sync();
    } finally {
      await file.close();
    }
    // Unlike rename(2), link(2) fails if the file exists.
    await (replace ? rename(temporary, path) : link(temporary, path).catch(refuseTaken(path)));
    await rm(temporary, { force: true });
    await syncFolderOf(path);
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

async function readKey(path: string): Promise<{ text: string; mode: number; uid: number }> {
  // Without O_NONBLOCK, opening a FIFO blocks until it has a writer.
  const file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
  try {
    const stat = await file.stat();
    if (!stat.isFile() || stat.size > limits.key_bytes) throw new Error('not a key file');
    return { text: await file.readFile('utf8'), mode: stat.mode & 0o7777, uid: stat.uid };
  } finally {
    await file.close();
  }
}

/**
 * Reads a key file that only its owner can access.
 * @param name what messages call the file
 * @throws AgentError missing-requirement
 */
export async function readKeyFile(name: string, path: string, remedy: string): Promise<string> {
  const failure = (what: string, cause?: unknown) =>
    new AgentError('missing-requirement', `the ${name} ${path} ${what}`, { cause });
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
  return key.text;
}
