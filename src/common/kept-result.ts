// Lets a periodic check start a process only if something has changed.
import { stat } from 'node:fs/promises';
import { monotonic } from './clock.js';

/** The check also runs after this time, in case its fingerprint misses an input. */
export const KEPT_MS = 600_000;

/** Changes with the contents, the mode and the owner of a file. Undefined if the file cannot be found. */
export function fileVersion(path: string): Promise<string | undefined> {
  return stat(path).then(
    ({ ino, size, ctimeMs }) => `${ino} ${size} ${ctimeMs}`,
    () => undefined,
  );
}

/** Keeps the result of a check while the fingerprint of its inputs stays the same. */
export class KeptResult<Result> {
  readonly #mayKeep: (result: Result) => boolean;
  #kept: { readonly fingerprint: string; readonly at: number; readonly result: Result } | undefined;

  constructor(mayKeep: (result: Result) => boolean = () => true) {
    this.#mayKeep = mayKeep;
  }

  /** @param fingerprint taken before this call, so that a change during the check shows next time. Undefined forces the check */
  async get(fingerprint: string | undefined, check: () => Promise<Result>): Promise<Result> {
    const at = monotonic();
    const kept = this.#kept;
    if (kept && kept.fingerprint === fingerprint && at - kept.at < KEPT_MS) return kept.result;
    this.#kept = undefined;
    const result = await check();
    if (fingerprint !== undefined && this.#mayKeep(result)) this.#kept = { fingerprint, at, result };
    return result;
  }
}
