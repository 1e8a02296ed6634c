import { unlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { monotonic } from '../../common/clock.js';
import { messageOf, systemCodeOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';

/** Tests whether a directory takes a new file. The reserve of state.json would hide a full file system. */
export class DirectoryProbe {
  readonly #path: string;
  #began_at = monotonic();
  #isRunning = false;
  #error: string | undefined;

  constructor(path: string) {
    this.#path = path;
  }

  get problem(): string | undefined {
    if (this.#isRunning && monotonic() - this.#began_at >= limits.disk_stuck_ms)
      return `${this.#path} does not answer`;
    return this.#error && `${this.#path} cannot be written (${this.#error})`;
  }

  /** Starts a test if one is due. A hung test is not started again. */
  async check(): Promise<void> {
    if (this.#isRunning || monotonic() - this.#began_at < limits.disk_probe_ms) return;
    [this.#isRunning, this.#began_at] = [true, monotonic()];
    const file = join(this.#path, '.probe');
    this.#error = await writeFile(file, '\n', { mode: 0o600 }).then(
      () => undefined,
      (error: unknown) => systemCodeOf(error) ?? messageOf(error),
    );
    await unlink(file).catch(() => undefined);
    this.#isRunning = false;
  }
}
