// Records each frame that a node sends to the LAN with a guest's address.
import { createInterface } from 'node:readline';
import type { Lab } from '../lab.js';
import { waitFor } from '../wait-for.js';
import { compiled } from './compile.js';

export interface Frame {
  readonly time_ms: number;
  readonly node: string;
  /** A hash of all bytes of the frame. */
  readonly digest: string;
}

export interface Capture {
  /** Ends the capture and returns the frames in their order of arrival. Throws if any are missing. */
  stop(): Promise<readonly Frame[]>;
}

export async function startCapture(lab: Lab, ethernet_address: string): Promise<Capture> {
  const { child } = await lab.hub.start([await compiled(lab, 'capture'), ethernet_address]);
  const frames: Frame[] = [];
  let status = '';
  createInterface({ input: child.stdout }).on('line', (line) => {
    const [, time_us, node, digest] = /^(\d+) (\w+)-lan (\w+)$/.exec(line) ?? [];
    if (node === undefined || digest === undefined) status = line;
    else frames.push({ time_ms: Number(time_us) / 1000, node, digest });
  });
  await waitFor('the capture to start', () => status === 'ready', { timeout_ms: 30_000, interval_ms: 10 });
  return {
    async stop() {
      child.stdin.end();
      await child;
      if (status !== 'dropped 0')
        throw new Error(`the capture is incomplete; its last report is "${status}"`);
      return frames;
    },
  };
}
