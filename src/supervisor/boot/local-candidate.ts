import type { Logger } from 'pino';
import { bounded } from '../../common/bounded.js';
import { monotonic } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { ResourcePaths } from '../../common/paths.js';
import {
  fingerprintOf,
  inspectCandidate,
  localDisksOfSpec,
  withDigests,
  type Candidate,
  type LocalDisk,
} from '../../config/candidate.js';
import { readSpec } from '../../state/launch.js';

/** Keeps this node's candidate current, and computes its digests in the background. */
export class LocalCandidate {
  readonly #paths: ResourcePaths;
  readonly #log: Logger;
  #disks: readonly LocalDisk[] | undefined;
  #current: Candidate | undefined;
  #inspectedAt = -Infinity;
  #digesting: AbortController | undefined;

  constructor(paths: ResourcePaths, log: Logger) {
    this.#paths = paths;
    this.#log = log;
  }

  /** Undefined until the disks have been read. Empty if the VM has only shared disks. */
  get current(): Candidate | undefined {
    return this.#current;
  }

  /** Reads the disks every few seconds, because the operator may replace one. Never throws. */
  async inspect(): Promise<void> {
    if (this.#current && monotonic() - this.#inspectedAt < limits.candidate_check_ms) return;
    try {
      this.#disks ??= localDisksOfSpec(await readSpec(this.#paths));
      const found = await bounded('reading the disks', inspectCandidate(this.#disks), limits.host_probe_ms);
      this.#inspectedAt = monotonic();
      if (this.#current && fingerprintOf(this.#current) === fingerprintOf(found)) return;
      this.cancel();
      this.#current = found;
    } catch (error) {
      this.#log.warn(
        { error: messageOf(error) },
        'failed to inspect the disks for the first start; retrying',
      );
    }
  }

  /** Starts to compute the digests, unless that was tried for the current disks. */
  digest(): void {
    const [disks, inspected] = [this.#disks, this.#current];
    if (!disks || !inspected || this.#digesting) return;
    const { signal } = (this.#digesting = new AbortController());
    this.#log.info('another node has data too; reading the whole disks to compare them');
    withDigests(disks, inspected, signal).then(
      (digested) => {
        if (!signal.aborted) this.#current = digested;
      },
      (error: unknown) => {
        if (signal.aborted) return;
        const { resource } = this.#paths;
        this.#log.error(
          { error: messageOf(error) },
          `failed to read the disks for the comparison: check the storage and restart the resource, or choose a copy with kemari force-boot ${resource}`,
        );
      },
    );
  }

  cancel(): void {
    this.#digesting?.abort();
    this.#digesting = undefined;
  }
}
