import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { execa } from 'execa';
import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';

/** The file that holds the permanent state in a state directory of swtpm. */
export const SWTPM_STATE = 'tpm2-00.permall';

/**
 * Converts the contents of {@link SWTPM_STATE} to those of a TPM state file (`import`), or the reverse (`export`).
 * @throws AgentError refused
 */
export async function convertTpmState(
  engine: string,
  direction: 'import' | 'export',
  state: Buffer,
): Promise<Buffer> {
  // Only root can enter the directory.
  const directory = await mkdtemp(join(tmpdir(), 'kemari-tpm-'));
  try {
    const [theirs, ours] = [join(directory, SWTPM_STATE), join(directory, 'state')];
    const [from, to] = direction === 'import' ? [theirs, ours] : [ours, theirs];
    await writeFile(from, state, { mode: 0o600 });
    const args = direction === 'import' ? ['import-tpm', directory, ours] : ['export-tpm', ours, directory];
    const result = await execa(engine, args, { reject: false, timeout: limits.action_ms });
    if (result.failed)
      throw new AgentError('refused', result.stderr === '' ? String(result.shortMessage) : result.stderr);
    return await readFile(to);
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}
