import { AgentError, toAgentError } from '../common/error.js';
import { writeAll } from '../common/write-all.js';
import { exitCode, exitCodeOf } from '../pacemaker/exit-codes.js';
import { writeExitReason } from '../pacemaker/exit-reason.js';

/**
 * Runs a command and reports any error as an OCF exit reason.
 *
 * @param hasOwnCodes the command does not use OCF exit codes, so every error exits with 1
 */
export async function reportErrors(work: () => Promise<number>, hasOwnCodes = false): Promise<number> {
  try {
    return await work();
  } catch (error) {
    // Any other error is a bug, so print its stack trace.
    if (!(error instanceof AgentError) && error instanceof Error) writeAll(2, `${error.stack ?? ''}\n`);
    const failure = toAgentError(error, 'engine-failed');
    writeExitReason(failure.message);
    return hasOwnCodes ? exitCode.generic : exitCodeOf[failure.code];
  }
}
