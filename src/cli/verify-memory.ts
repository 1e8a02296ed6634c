// `kemari verify --memory` and `kemari verify --clear`
import { resourceOfArgument } from '../actions/context.js';
import { AgentError } from '../common/error.js';
import { formatBytes } from '../common/format-bytes.js';
import { limits } from '../common/limits.js';
import { pathsOf, type Environment } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import { requireRoot } from '../disks/configured-vm.js';
import { followPass, formatPages, NO_SCRUB, sampleScrub } from '../engine/scrub-pass.js';
import { askSupervisor } from '../supervisor/client/client.js';
import { requireLocalGuest } from './guest/local-guest.js';
import { withProgress } from './progress.js';
import { parseRate } from './rate-option.js';

interface MemoryArguments {
  readonly resource: string;
  readonly rate: readonly string[];
  readonly json: boolean;
}

/** @returns whether no page differed */
export async function verifyMemory(given: MemoryArguments, env: Environment): Promise<boolean> {
  const bytes_per_s = parseRate(given.rate);
  const { resource, engine_socket } = (await requireLocalGuest('verify --memory', given.resource, env)).paths;
  const first = await sampleScrub(engine_socket, bytes_per_s);
  if (!first.scrub)
    throw new AgentError('refused', `cannot compare the RAM of ${resource}: ${NO_SCRUB}; see kemari status`);
  const memory = await withProgress((report, signal) =>
    followPass(
      resource,
      first,
      () => sampleScrub(engine_socket),
      (done, total) => {
        if (signal.aborted)
          throw new AgentError('refused', 'interrupted; the engine finishes the pass by itself');
        report.progress('Comparing', done, total);
      },
    ),
  );
  const [peer, equal] = [first.peer.node, memory.differing_pages === 0];
  const result = equal
    ? 'no differences'
    : `${formatPages(memory.differing_pages)} differed\nKemari has repaired the replica. A host may be faulty: see docs/scrub.md.`;
  const text = `RAM: ${formatBytes(memory.bytes)} compared with ${peer ?? 'the secondary'}, ${result}`;
  writeAll(1, `${given.json ? JSON.stringify({ resource, peer, equal, memory }) : text}\n`);
  return equal;
}

export async function clearMismatches(given: MemoryArguments, env: Environment): Promise<void> {
  requireRoot('verify');
  const { resource, supervisor_socket } = pathsOf(resourceOfArgument(given.resource, env), env);
  const reply = await askSupervisor(supervisor_socket, { command: 'clear-mismatches' }, limits.action_ms);
  const cleared_pages = Number(reply['pages']);
  const cleared_read_errors = Number(reply['read_errors']);
  const cleared = [
    ...(cleared_pages > 0 ? [formatPages(cleared_pages)] : []),
    ...(cleared_read_errors > 0
      ? [`${cleared_read_errors} read error${cleared_read_errors > 1 ? 's' : ''}`]
      : []),
  ];
  const text =
    cleared.length > 0
      ? `Cleared the report of ${cleared.join(' and ')}.`
      : `This node reports no differing RAM and no read errors for ${resource}. If another node does, kemari status names it.`;
  writeAll(1, `${given.json ? JSON.stringify({ resource, cleared_pages, cleared_read_errors }) : text}\n`);
}
