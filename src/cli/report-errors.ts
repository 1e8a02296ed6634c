import { AgentError, toAgentError } from '../common/error.js';
import { writeAll } from '../common/write-all.js';
import { exitCode, exitCodeOf } from '../pacemaker/exit-codes.js';
import { oneLine, writeExitReason } from '../pacemaker/exit-reason.js';
import type { Command } from './commands/command.js';

/** An error as an operator command prints it. */
export function errorLine(message: string): string {
  return `kemari: ${oneLine(message)}\n`;
}

/** Runs a command and reports any error: as a plain line for an operator command, otherwise as an OCF exit reason. */
export async function reportErrors(
  work: () => Promise<number>,
  command?: Pick<Command, 'kind' | 'codes'>,
): Promise<number> {
  try {
    return await work();
  } catch (error) {
    // Any other error is a bug, so print its stack trace.
    if (!(error instanceof AgentError) && error instanceof Error) writeAll(2, `${error.stack ?? ''}\n`);
    const failure = toAgentError(error, 'engine-failed');
    if (command?.kind === 'operator') writeAll(2, errorLine(failure.message));
    else writeExitReason(failure.message);
    return command?.codes ? exitCode.generic : exitCodeOf[failure.code];
  }
}
