// Recognizes a process that the kernel has killed for lack of memory. Such a process only shows SIGKILL. The counter
// `oom_kill` covers the whole node, including the limits of all cgroups, so only a recent increase counts.
import { readFileSync } from 'node:fs';
import { monotonic } from '../common/clock.js';
import { AgentError } from '../common/error.js';

/** An OOM kill explains an exit for at least this long. A process with much memory takes seconds to exit. */
const RECENT_MS = 15_000;

/** The reasons that an OOM kill can be behind. See `exit-reason.ts`, and `exit.rs` in the engine. */
const VICTIMS = [
  ['QEMU', /^QEMU \(pid \d+\) was killed by signal 9$/],
  ['the engine', /^the engine exited \((?:signal SIGKILL|exit code unknown.*)\)/],
] as const;

function countOomKills(): number {
  try {
    return Number(/^oom_kill (\d+)$/m.exec(readFileSync('/proc/vmstat', 'utf8'))?.[1] ?? 0);
  } catch {
    return 0;
  }
}

export class OomWatch {
  readonly #count: () => number;
  #earlier: number;
  #latest: { readonly kills: number; readonly at_ms: number };

  constructor(count = countOomKills, now_ms = monotonic()) {
    this.#count = count;
    this.#earlier = count();
    this.#latest = { kills: this.#earlier, at_ms: now_ms };
  }

  /** Records that the engine has answered, so that old kills of other processes stop counting. */
  seeAlive(now_ms = monotonic()): void {
    if (now_ms - this.#latest.at_ms < RECENT_MS) return;
    this.#earlier = this.#latest.kills;
    this.#latest = { kills: this.#count(), at_ms: now_ms };
  }

  /** Names the OOM killer if it explains the `loss` of the engine. */
  explain(loss: AgentError): AgentError {
    const [victim] = VICTIMS.find(([, reason]) => reason.test(loss.message)) ?? [];
    if (victim === undefined || this.#count() <= this.#earlier) return loss;
    return new AgentError(
      'engine-failed',
      `the kernel's OOM killer ended ${victim}: free memory, or raise the cgroup's limit (see journalctl -k)`,
    );
  }
}
