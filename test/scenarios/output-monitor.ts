// Detects split brain from the guest's frames. Unlike SplitBrainDetector, it suits a promotion before the fencing.
//
// The old primary may then still release acknowledged output. The promoted node replays that output first, so each late
// frame must equal one of the first frames of the promoted node. A second running copy sends other frames, or repeats them.
import { startCapture, type Capture, type Frame } from '../lab/traffic/capture.js';
import type { ProtectedGuest } from './protected-guest.js';

/** A promoted node has finished its replay within this time after its first frame. */
const REPLAY_MS = 1000;

export interface Output {
  /** The nodes that ran the guest, in order, each with the time of its first frame. */
  readonly senders: readonly Pick<Frame, 'node' | 'time_ms'>[];
  /** The number of frames that a former primary released after its successor's first frame. */
  readonly late_frames: number;
}

/** Attributes each frame to the running copy, or to the late release of its predecessor. */
export function classifyOutput(first: string, frames: readonly Frame[]): Output {
  const senders = [{ node: first, time_ms: frames[0]?.time_ms ?? 0 }];
  let replayed: string[] = [];
  let late_frames = 0;
  for (const [index, { node, time_ms, digest }] of frames.entries()) {
    if (node === senders.at(-1)?.node) continue;
    const match = node === senders.at(-2)?.node ? replayed.indexOf(digest) : -1;
    if (match >= 0) {
      // Both nodes release the frames in the same order, and each only once.
      replayed = replayed.slice(match + 1);
      late_frames += 1;
    } else {
      senders.push({ node, time_ms });
      replayed = frames
        .slice(index)
        .filter((frame) => frame.node === node && frame.time_ms <= time_ms + REPLAY_MS)
        .map((frame) => frame.digest);
    }
  }
  return { senders, late_frames };
}

/** Throws if the sender changed more often than the guest was promoted, or if the last sender is not the primary. */
export function assertOneCopy({ senders }: Output, promotions: number, primary: string): void {
  if (senders.length - 1 <= promotions && senders.at(-1)?.node === primary) return;
  const observed = senders
    .slice(0, promotions + 4)
    .map(({ node, time_ms }) => `${node} (${new Date(time_ms).toISOString().slice(11, 23)})`);
  throw new Error(
    `split brain: new guest packets came from ${observed.join(', ')} in turn, ` +
      `but the guest was promoted ${promotions} times and its primary is ${primary}`,
  );
}

export class OutputMonitor {
  readonly #guest: ProtectedGuest;
  readonly #capture: Capture;
  /** The primary and the count of promotions when the capture started. */
  readonly #primary: string;
  readonly #promotions: number;

  private constructor(guest: ProtectedGuest, capture: Capture, primary: string, promotions: number) {
    this.#guest = guest;
    this.#capture = capture;
    this.#primary = primary;
    this.#promotions = promotions;
  }

  static async start(guest: ProtectedGuest): Promise<OutputMonitor> {
    const [capture, primary, promotions] = await Promise.all([
      startCapture(guest.lab, guest.ethernet_address),
      guest.primary(),
      guest.promotions(),
    ]);
    return new OutputMonitor(guest, capture, primary, promotions);
  }

  /** Ends the capture, and throws on output from two copies. The guest must have sent a frame since its last promotion. */
  async check(): Promise<Output> {
    const frames = await this.#capture.stop();
    if (frames.length === 0) throw new Error(`the capture has no frame of ${this.#guest.resource}`);
    const output = classifyOutput(this.#primary, frames);
    assertOneCopy(output, (await this.#guest.promotions()) - this.#promotions, await this.#guest.primary());
    return output;
  }
}
