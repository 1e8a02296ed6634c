import { dirname, resolve } from 'node:path';
import { makeSyncKey, syncKeyPath } from '../config/sync-key.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import { writeAll } from '../common/write-all.js';
import { makeWitnessKey, witnessKeyPath } from '../witness/key.js';

export interface KeygenOptions {
  readonly file: string | undefined;
  readonly witness: boolean;
  readonly force: boolean;
  readonly json: boolean;
}

const SYNC_ADVICE = [
  'Keep the key secret: anyone who has it can impersonate a node, and read or modify the guests.',
  'Each new connection reads the file again, so replacing the key needs no restart.',
  'Until both nodes have the same key, "kemari status --check" fails.',
];
const WITNESS_ADVICE = [
  "Then run on the witness's machine:",
  '  systemctl enable kemari-witness && systemctl restart kemari-witness',
  '',
  'If that witness also serves another cluster, copy the key to /etc/kemari/witness.d/CLUSTER.key there.',
  'Keep the key secret: anyone who has it can impersonate the witness, and make both nodes run a guest.',
];

/** `kemari keygen`: generates a shared key and explains how to copy it. Never prints the key. */
export async function keygen({ file, witness, force, json }: KeygenOptions): Promise<number> {
  const path = resolve(file ?? (witness ? witnessKeyPath(syncKeyPath) : syncKeyPath));
  const fingerprint = witness ? (await makeWitnessKey(path, force)).id : await makeSyncKey(path, force);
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
      `Copy the key to the other nodes${witness ? ' and the witness' : ''}, and verify the copies with sha256sum:`,
      `  ssh root@OTHER-NODE mkdir -p ${dirname(path)}`,
      `  scp -p ${path} root@OTHER-NODE:${path}`,
      '',
      ...(witness ? WITNESS_ADVICE : SYNC_ADVICE),
      '',
    ].join('\n'),
  );
  return exitCode.ok;
}
