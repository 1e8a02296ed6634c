import { AgentError } from './error.js';
import { startTimeout } from './start-timeout.js';

/** Waits for `work` with a timeout. The work is not cancelled. @throws AgentError timeout */
export async function bounded<Result>(
  what: string,
  work: Promise<Result>,
  timeoutMs: number,
): Promise<Result> {
  let cancel: (() => void) | undefined;
  const late = new Promise<never>((_, reject) => {
    cancel = startTimeout(() => {
      reject(new AgentError('timeout', `${what} took more than ${Math.floor(timeoutMs)} ms`));
    }, timeoutMs);
  });
  try {
    return await Promise.race([work, late]);
  } finally {
    cancel?.();
  }
}
