import { dirname, resolve } from 'node:path';
import { makeSyncKey, syncKeyPath } from '../config/sync-key.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import { writeAll } from '../common/write-all.js';

export interface KeygenOptions {
  readonly file: string | undefined;
  readonly force: boolean;
  readonly json: boolean;
}

/** `kemari keygen`: generates the shared key and explains how to copy it. Never prints the key. */
export async function keygen({ file, force, json }: KeygenOptions): Promise<number> {
  const path = resolve(file ?? syncKeyPath);
  const fingerprint = await makeSyncKey(path, force);
  if (json) {
    writeAll(1, `${JSON.stringify({ key: path, fingerprint })}\n`);
    return exitCode.ok;
  }
  writeAll(
    1,
    [
      `created ${path}`,
      `  ${fingerprint}`,
      '',
      'Copy the key to the other nodes, and verify the copies with sha256sum:',
      `  ssh root@OTHER-NODE mkdir -p ${dirname(path)}`,
      `  scp -p ${path} root@OTHER-NODE:${path}`,
      '',
      'Keep the key secret: anyone who has it can impersonate a node, and read or modify the guests.',
      'Each new connection reads the file again, so replacing the key needs no restart.',
      '',
    ].join('\n'),
  );
  return exitCode.ok;
}
