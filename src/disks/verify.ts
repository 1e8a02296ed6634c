// `kemari verify`: compares the copies of the replicated disks.
//
// The digests of the disks travel over a remote shell. Unlike the sync link, that cannot delay an ack, and it needs no protocol
// change. The command rechecks a mismatch after further checkpoints, so neither node has to hold its disks still.
import { setTimeout as sleep } from 'node:timers/promises';
import * as v from 'valibot';
import { monotonic } from '../common/clock.js';
import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import { supervisorStatus } from '../supervisor/client/client.js';
import { COARSE_BYTES, compareReplicas, type Comparison, type Replicas } from './compare-replicas.js';
import type { ConfiguredVm } from './configured-vm.js';
import { DigestSource } from './digest-source.js';
import { requirePrimary } from './node-states.js';
import type { Reporter } from './reporter.js';
import { diskSocketOf, requireSameDisks } from './running-vm.js';

export interface VerifyOptions {
  /** 0 means no limit. */
  readonly bytes_per_s: number;
  /** The remote shell and its options. */
  readonly rsh: readonly [string, ...string[]];
  readonly signal: AbortSignal;
}

export interface Verified {
  readonly peer: string;
  readonly disks: readonly (Comparison & { readonly name: string; readonly bytes: number })[];
}

const STEP_MAX_BYTES = 32 << 20;
const POLL_MS = 100;

const protectedEngine = v.object({
  state: v.literal('protected'),
  generation: v.number(),
  epoch: v.number(),
  peer: v.object({ node: v.string() }),
});
type ProtectedEngine = v.InferOutput<typeof protectedEngine>;

/** A resync starts a new generation, so an unchanged one means that both copies were in use all the time. */
async function requireProtected({ paths }: ConfiguredVm, since?: ProtectedEngine): Promise<ProtectedEngine> {
  const { details } = await supervisorStatus(paths.supervisor_socket, limits.action_ms);
  const { success, output } = v.safeParse(protectedEngine, details.engine);
  if (success && output.generation === (since ?? output).generation) return output;
  const problem = since ? 'lost its protection during the comparison' : 'is not protected';
  throw new AgentError('refused', `${paths.resource} ${problem}: try again when it is protected`);
}

/** Compares both copies of each replicated disk while the guest runs. Changes nothing. @throws AgentError */
export async function verify(vm: ConfiguredVm, options: VerifyOptions, report: Reporter): Promise<Verified> {
  const { paths, node } = vm;
  const { bytes_per_s, signal } = options;
  const disks = [...vm.disks.entries()].filter(([, disk]) => disk.is_replicated);
  if (disks.length === 0)
    throw new AgentError(
      'refused',
      `${paths.resource} has no replicated disk: see the parameter disk_mode, or use --memory`,
    );
  await requirePrimary(vm);
  await requireSameDisks(vm);
  const first = await requireProtected(vm);
  const peer = first.peer.node;
  const ours = DigestSource.local(node, await diskSocketOf(paths));
  const theirs = DigestSource.remote(peer, paths.resource, options.rsh);
  const close = () => {
    ours.close();
    theirs.close();
  };
  signal.addEventListener('abort', close);

  let due = 0;
  const replicasOf = (number: number): Omit<Replicas, 'onProgress'> => ({
    async digests(extent, block_bytes) {
      await sleep(Math.max(due - monotonic(), 0), undefined, { signal });
      if (bytes_per_s > 0) due = monotonic() + (1000 * extent.bytes) / bytes_per_s;
      const of = (source: DigestSource) => source.digests(number, extent, block_bytes);
      return await Promise.all([of(ours), of(theirs)]);
    },
    async settle() {
      // The secondary may have stored the checkpoint in flight. The primary takes the one after that only when both
      // nodes have stored it. One more allows for the age of the status.
      const wanted = (await requireProtected(vm, first)).epoch + 3;
      while ((await requireProtected(vm, first)).epoch < wanted) await sleep(POLL_MS, undefined, { signal });
    },
  });
  // About four reads per second keep a limited rate even.
  const blocks = Math.ceil((bytes_per_s || Infinity) / 4 / COARSE_BYTES);
  const step = Math.min(blocks * COARSE_BYTES, STEP_MAX_BYTES);
  try {
    const sizes = await ours.sizes();
    const total = disks.reduce((sum, [number]) => sum + (sizes[number] ?? 0), 0);
    const results = [];
    let done = 0;
    for (const [number, { name }] of disks) {
      const bytes = sizes[number] ?? 0;
      const onProgress = (of_disk: number) => {
        report.progress('Comparing', done + of_disk, total);
      };
      results.push({
        name,
        bytes,
        ...(await compareReplicas({ ...replicasOf(number), onProgress }, bytes, step)),
      });
      done += bytes;
    }
    await requireProtected(vm, first);
    return { peer, disks: results };
  } catch (error) {
    throw signal.aborted ? new AgentError('refused', 'the comparison was cancelled') : error;
  } finally {
    close();
  }
}
