// Runs one pass of the scrub, which compares the replica's RAM with the guest's.
import { setTimeout as sleep } from 'node:timers/promises';
import * as v from 'valibot';
import { AgentError } from '../common/error.js';
import { withEngine } from './client.js';
import { engineStatus } from './messages.js';

const PAGE_BYTES = 4096;
const POLL_MS = 200;

export const scrubSample = v.pick(engineStatus, ['engine_id', 'state', 'peer', 'scrub', 'ram_mismatches']);
export type ScrubSample = v.InferOutput<typeof scrubSample>;

/** Reads the primary's status. With `bytes_per_s`, it then starts a pass if the engine can. */
export function sampleScrub(socket: string, bytes_per_s?: number): Promise<ScrubSample> {
  return withEngine(socket, async (engine) => {
    const status = await engine.status();
    if (status.scrub && bytes_per_s !== undefined) await engine.scrub(bytes_per_s);
    return v.parse(scrubSample, status);
  });
}

export const NO_SCRUB = 'the scrub needs a protected guest under KVM or TCG';

export interface ScrubResult {
  readonly bytes: number;
  readonly differing_pages: number;
}

/**
 * Waits for the end of the pass that started after `first`.
 * @throws AgentError refused: the pass did not cover one replica
 */
export async function followPass(
  resource: string,
  first: ScrubSample,
  sample: () => Promise<ScrubSample | undefined>,
  onProgress: (done_bytes: number, total_bytes: number) => void,
): Promise<ScrubResult> {
  for (;;) {
    const now = await sample();
    if (!now?.scrub || now.engine_id !== first.engine_id || now.peer.connections !== first.peer.connections)
      throw new AgentError(
        'refused',
        `${resource} moved or lost its protection during the comparison: see kemari status, and try again`,
      );
    const bytes = now.scrub.pages * PAGE_BYTES;
    if (!now.scrub.commanded) return { bytes, differing_pages: now.ram_mismatches - first.ram_mismatches };
    onProgress(now.scrub.compared_pages * PAGE_BYTES, bytes);
    await sleep(POLL_MS);
  }
}

/** Such as "1 page". */
export function formatPages(pages: number): string {
  return `${pages} ${pages === 1 ? 'page' : 'pages'}`;
}
