import { stat } from 'node:fs/promises';
import { messageOf } from '../../common/error.js';
import type { EngineSpec } from '../../config/engine-spec.js';
import { checkSyncKey } from '../../config/sync-key.js';
import { PLAIN, type Credential } from './decide-reconnect.js';

/** Changes with the contents, the mode and the owner of a file. Empty if the file cannot be found. */
function versionOf(path: string): Promise<string> {
  return stat(path).then(
    ({ ino, size, ctimeMs }) => `${ino} ${size} ${ctimeMs}`,
    () => '',
  );
}

/** Notices a change of the key file, which the engine reads again for each connection. */
export class CredentialWatch {
  #file: { readonly path: string; readonly version: string } | undefined;
  #isChecking = false;

  /** Never throws. */
  async read(transport: EngineSpec['transport']): Promise<Credential> {
    if (transport.kind === 'plain') {
      this.#file = undefined;
      return { value: PLAIN };
    }
    this.#file = { path: transport.key, version: await versionOf(transport.key) };
    return await checkSyncKey(transport.key).then(
      (value) => ({ value }),
      (error: unknown) => ({ error: messageOf(error) }),
    );
  }

  /** Whether the key file has changed since the last call of `read`. A check that hangs is not repeated. */
  async hasChanged(): Promise<boolean> {
    const file = this.#file;
    if (!file || this.#isChecking) return false;
    this.#isChecking = true;
    const version = await versionOf(file.path);
    this.#isChecking = false;
    return version !== file.version;
  }
}
