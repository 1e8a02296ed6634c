import { messageOf } from '../../common/error.js';
import { fileVersion } from '../../common/kept-result.js';
import type { EngineSpec } from '../../config/engine-spec.js';
import { checkSyncKey } from '../../config/sync-key.js';
import { PLAIN, type Credential } from './decide-reconnect.js';

/** Notices a change of the key file, which the engine reads again for each connection. */
export class CredentialWatch {
  #file: { readonly path: string; readonly version: string | undefined } | undefined;
  #isChecking = false;

  /** Never throws. */
  async read(transport: EngineSpec['transport']): Promise<Credential> {
    if (transport.kind === 'plain') {
      this.#file = undefined;
      return { value: PLAIN };
    }
    this.#file = { path: transport.key, version: await fileVersion(transport.key) };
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
    const version = await fileVersion(file.path);
    this.#isChecking = false;
    return version !== file.version;
  }
}
