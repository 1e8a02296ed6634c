import { writeSync } from 'node:fs';
import { systemCodeOf } from './error.js';
import { limits } from './limits.js';

/**
 * Writes the whole text synchronously, even to a non-blocking pipe. Ignores EPIPE. `process.stdout` and
 * `process.stderr` would lose buffered data at `process.exit`.
 */
export function writeAll(descriptor: number, text: string): void {
  const bytes = Buffer.from(text);
  for (let written = 0; written < bytes.length;) {
    try {
      written += writeSync(descriptor, bytes, written);
    } catch (error) {
      const code = systemCodeOf(error);
      if (code === 'EPIPE') return;
      if (code !== 'EAGAIN') throw error;
      // The pipe is full. Wait for the reader.
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, limits.full_pipe_ms);
    }
  }
}
