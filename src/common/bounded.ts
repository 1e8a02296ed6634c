import { AgentError } from './error.js';

/** Waits for `work` with a timeout. The work is not cancelled. @throws AgentError timeout */
export async function bounded<Result>(
  what: string,
  work: Promise<Result>,
  timeoutMs: number,
): Promise<Result> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<never>((_, reject) => {
    timer = setTimeout(() => {
      reject(new AgentError('timeout', `${what} took more than ${Math.floor(timeoutMs)} ms`));
    }, timeoutMs);
  });
  try {
    return await Promise.race([work, late]);
  } finally {
    clearTimeout(timer);
  }
}
