import { limits } from './limits.js';

const STEPS = 4;

/**
 * Calls `expire` after `timeout_ms`, or later if this process has stalled. A stall of the host also stops the process
 * that is awaited, and Node.js runs expired timers before it reads any input. The last `limits.after_stall_ms`
 * therefore pass in steps, and a stall uses up only one of them.
 * @returns a function that cancels the timeout
 */
export function startTimeout(expire: () => void, timeout_ms: number): () => void {
  const step_ms = Math.min(timeout_ms, limits.after_stall_ms) / STEPS;
  let timer: NodeJS.Timeout;
  const wait = (delay_ms: number, steps: number): void => {
    timer = steps > 0 ? setTimeout(wait, delay_ms, step_ms, steps - 1) : setTimeout(expire, delay_ms);
  };
  wait(timeout_ms - (STEPS - 1) * step_ms, STEPS - 1);
  return () => {
    clearTimeout(timer);
  };
}
