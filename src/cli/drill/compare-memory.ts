// Compares each replica that a drill would promote with its guest.
import { AgentError } from '../../common/error.js';
import type { Reporter } from '../../disks/reporter.js';
import { followPass, formatPages, NO_SCRUB } from '../../engine/scrub-pass.js';
import type { Plan } from './plan.js';
import type { RelayClient } from './relay-client.js';

/**
 * Only warns on Xen, and with --fence but no remote shell.
 * @throws AgentError refused: a page differed, or the pass did not end
 */
export async function compareMemory(
  { vms, fence }: Pick<Plan, 'vms' | 'fence'>,
  primary: Pick<RelayClient, 'request'>,
  report: Reporter,
  signal: AbortSignal,
): Promise<void> {
  for (const { resource } of vms.filter(({ loses }) => loses === 'primary')) {
    const sample = async (start = false) =>
      (await primary.request({ command: 'scrub', resource, start })).scrub;
    const first = await sample(true).catch((error: unknown) => {
      if (fence && error instanceof AgentError && error.code === 'unavailable') return error.message;
      throw error;
    });
    if (typeof first === 'object' && first.state !== 'protected')
      throw new AgentError(
        'refused',
        `${resource} has lost its protection: see kemari status, and try again`,
      );
    if (typeof first === 'string' || !first?.scrub) {
      report.warn(`the RAM of ${resource} was not compared: ${typeof first === 'string' ? first : NO_SCRUB}`);
      continue;
    }
    const { differing_pages } = await followPass(resource, first, sample, (done, total) => {
      signal.throwIfAborted();
      report.progress(`Comparing the RAM of ${resource}`, done, total);
    });
    if (differing_pages > 0)
      throw new AgentError(
        'refused',
        `the replica of ${resource} differed in ${formatPages(differing_pages)} of RAM: see kemari status`,
      );
  }
}
