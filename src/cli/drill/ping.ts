// Measures the gap as a client sees it, with ping(8).
import { createInterface } from 'node:readline';
import { execa } from 'execa';
import { monotonic } from '../../common/clock.js';
import { quote } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { PingState } from './protocol.js';

export class Ping {
  readonly state: PingState = { replies: 0, longest_gap_ms: 0, failure: null };
  /** The monotonic time of the latest reply. */
  #replied_at_ms: number | undefined;
  readonly stop: () => void;

  constructor(address: string) {
    const interval_s = String(limits.drill_ping_interval_ms / 1000);
    const child = execa('ping', ['-n', '-i', interval_s, address], {
      reject: false,
      stdin: 'ignore',
      buffer: { stdout: false },
      env: { LC_ALL: 'C' },
    });
    const lines = createInterface({ input: child.stdout }).on('error', () => undefined);
    lines.on('line', (line) => {
      // An ICMP error begins with "From".
      if (!/^\d+ bytes from /.test(line)) return;
      const now_ms = monotonic();
      this.state.longest_gap_ms = Math.max(
        this.state.longest_gap_ms,
        now_ms - (this.#replied_at_ms ?? now_ms),
      );
      this.state.replies += 1;
      this.#replied_at_ms = now_ms;
    });
    void child.then(({ code, stderr }) => {
      this.state.failure = code === 'ENOENT' ? 'ping is not installed' : quote(stderr || 'ping exited');
    });
    this.stop = () => child.kill();
  }

  forgetGaps(): void {
    this.state.longest_gap_ms = 0;
  }
}
