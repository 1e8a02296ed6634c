import { execa } from 'execa';
import { AgentError, quote } from '../common/error.js';
import { limits } from '../common/limits.js';

/** `exec` keeps the process ID, so the timeout and the exit status apply to the tool. */
const THROUGH_PIPE = ['--norc', '-c', 'exec "$@" > >(exec cat)', 'bash'];
/** The shell's exit status for a missing program. */
const NOT_FOUND = 127;

/**
 * Runs a network tool and returns its output. The tool writes to a pipe. Node.js would give it a socket, which SELinux
 * replaces with /dev/null when the tool enters its own domain.
 *
 * @throws AgentError missing-requirement, which ends with `remedy`
 */
export async function runPiped(program: string, args: readonly string[], remedy: string): Promise<string> {
  const result = await execa('bash', [...THROUGH_PIPE, program, ...args], {
    reject: false,
    stdin: 'ignore',
    timeout: limits.host_probe_ms,
    maxBuffer: limits.host_probe_bytes,
  });
  if (!result.failed) return result.stdout;
  const ownWords = result.stderr.split('\n').at(-1) ?? '';
  const ending = result.timedOut
    ? 'timed out'
    : (result.signal ?? `exit status ${result.exitCode ?? 'unknown'}`);
  const cause = result.exitCode === NOT_FOUND ? 'ENOENT' : (result.code ?? quote(ownWords || ending));
  throw new AgentError('missing-requirement', `failed to run ${program} (${cause}): ${remedy}`, {
    cause: result,
  });
}
