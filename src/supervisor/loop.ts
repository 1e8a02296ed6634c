import type { Logger } from 'pino';
import { monotonic } from '../common/clock.js';
import { AgentError, messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { OwnAttributes } from './cluster/own-attributes.js';
import { desiredAttributes } from './model/desired.js';
import { SCHEDULE, type Job, type Run } from './model/schedule.js';
import type { Store } from './model/store.js';

export type Jobs = Readonly<Record<Job, () => unknown>>;

const NEVER_RUN: Run = { began_at: -Infinity, ended_at: -Infinity };

/**
 * After each change of the model, publishes the attributes and starts the jobs that are due. The loop awaits no I/O.
 * A job never overlaps itself.
 */
export function runLoop(
  { store, attributes, log }: { store: Store; attributes: OwnAttributes; log: Logger },
  jobs: Jobs,
): void {
  const runs = new Map<Job, Run | 'running'>();
  let timer: NodeJS.Timeout | undefined;

  const start = (job: Job, began_at: number): void => {
    runs.set(job, 'running');
    // The part that has changed the model returns first.
    void Promise.resolve()
      .then(jobs[job])
      .catch((error: unknown) => {
        log[error instanceof AgentError ? 'debug' : 'error'](
          { job, error: messageOf(error) },
          'a periodic job failed; its next run retries',
        );
      })
      .finally(() => {
        runs.set(job, { began_at, ended_at: monotonic() });
        step();
      });
  };

  const step = (): void => {
    const now = monotonic();
    attributes.write(desiredAttributes(store.model, attributes.wanted('score'), now));
    let next = now + limits.tick_ms;
    for (const job of Object.keys(SCHEDULE) as Job[]) {
      const last = runs.get(job) ?? NEVER_RUN;
      const due = last === 'running' ? Infinity : SCHEDULE[job](store.model, last, now);
      if (due <= now) start(job, now);
      else next = Math.min(next, due);
    }
    clearTimeout(timer);
    timer = setTimeout(step, next - now).unref();
  };

  store.on('change', step);
  step();
}
