import type { Logger } from 'pino';
import { bounded } from '../../common/bounded.js';
import { limits } from '../../common/limits.js';
import type { ResourcePaths } from '../../common/paths.js';
import { editedDomain } from '../../state/pending-changes.js';
import type { DomainState } from './peer-settings.js';

/** Notices an edit of the domain XML that this instance started with. */
export class DomainWatch {
  readonly #paths: ResourcePaths;
  readonly #log: Pick<Logger, 'warn'>;
  /** The result of the last read. See `editedDomain`. */
  #digest: string | null | undefined;
  #reading: Promise<void> | undefined;
  #judged: { readonly digest: string | null | undefined; readonly state: DomainState } | undefined;

  constructor(paths: ResourcePaths, log: Pick<Logger, 'warn'>) {
    this.#paths = paths;
    this.#log = log;
  }

  /** Whether the file has changed since the last call of `judge`. */
  async hasChanged(): Promise<boolean> {
    if (!this.#judged || this.#reading) return false;
    await this.#read();
    return this.#judged.digest !== this.#digest;
  }

  /** @param bootProblem runs QEMU, so it is called once for each edit */
  async judge(bootProblem: () => Promise<string | undefined>): Promise<DomainState> {
    await bounded('reading the domain XML', this.#read(), limits.domain_read_ms).catch(() => undefined);
    const digest = this.#digest;
    if (this.#judged && this.#judged.digest === digest) return this.#judged.state;
    const problem = typeof digest === 'string' ? await bootProblem() : undefined;
    if (problem !== undefined) this.#log.warn(`${problem}: the previous domain XML remains in effect`);
    const isUsable = digest !== null && problem === undefined;
    this.#judged = { digest, state: digest === undefined ? 'current' : isUsable ? 'edited' : 'unusable' };
    return this.#judged.state;
  }

  /** Joins an earlier read, which may be blocked on a hung file system. */
  #read(): Promise<void> {
    return (this.#reading ??= editedDomain(this.#paths).then((digest) => {
      this.#digest = digest;
      this.#reading = undefined;
    }));
  }
}
