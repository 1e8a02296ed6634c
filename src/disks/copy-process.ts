// Runs `kemari-engine backup`, which moves the guest's data. native/src/backup/mod.rs describes the dialogue.
import { execa } from 'execa';
import * as v from 'valibot';
import { AgentError } from '../common/error.js';
import type { Overlay } from './incremental.js';

const event = v.variant('event', [
  v.object({ event: v.literal('progress'), pending_bytes: v.number(), total_bytes: v.number() }),
  v.object({ event: v.literal('ready') }),
  v.object({ event: v.literal('captured'), checkpoint: v.nullable(v.number()), ids: v.array(v.string()) }),
]);

export interface CopyJob {
  readonly engine: string;
  readonly socket: string;
  readonly images: readonly string[];
  readonly overlays: readonly Overlay[];
  /** 0 means no limit. */
  readonly bytes_per_s: number;
  readonly signal: AbortSignal;
  onProgress(done_bytes: number, total_bytes: number): void;
  /** The point in time follows this call. */
  beforeCapture(): Promise<void>;
  /** @param ids the ID of each disk in the change record */
  afterCapture(checkpoint: number | null, ids: readonly string[]): Promise<void>;
}

/** Returns when the images are durable. @throws AgentError refused if the copy failed or was cancelled */
export async function copyDisks(job: CopyJob): Promise<void> {
  const options = ['--socket', job.socket, '--rate', String(job.bytes_per_s)];
  for (const overlay of job.overlays) options.push('--overlay', JSON.stringify(overlay));
  const child = execa(job.engine, ['backup', ...options, '--', ...job.images], {
    reject: false,
    buffer: { stdout: false },
    cancelSignal: job.signal,
    // The process exits at the end of its input. execa's own cleanup would install signal handlers.
    cleanup: false,
  });
  child.stdin.on('error', () => undefined);
  try {
    for await (const line of child) {
      const found = v.parse(event, JSON.parse(line));
      if (found.event === 'progress')
        job.onProgress(found.total_bytes - found.pending_bytes, found.total_bytes);
      else if (found.event === 'captured') await job.afterCapture(found.checkpoint, found.ids);
      else {
        await job.beforeCapture();
        child.stdin.write('capture\n');
      }
    }
  } finally {
    child.stdin.end();
  }
  const { failed, stderr, shortMessage, signal } = await child;
  if (job.signal.aborted || signal === 'SIGINT') throw new AgentError('refused', 'cancelled');
  if (failed) throw new AgentError('refused', stderr === '' ? String(shortMessage) : stderr);
}
