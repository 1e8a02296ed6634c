// Hands a message to sendmail or to the recipient's program. No shell takes part.
import { execa } from 'execa';
import { bounded } from '../common/bounded.js';
import { AgentError, messageOf } from '../common/error.js';
import { formatMail } from './mail.js';
import type { Message } from './message.js';
import type { Recipient } from './recipient.js';

const DELIVERY_MS = 30_000;

/** @throws AgentError unavailable: the program is missing, has failed or has timed out */
export async function deliver(
  recipient: Recipient,
  message: Message,
  timeout_ms = DELIVERY_MS,
): Promise<void> {
  const { kind, resource, subject, body } = message;
  const { value } = recipient;
  const problem =
    recipient.kind === 'program'
      ? await run(value, [kind, resource, subject, body], '', timeout_ms)
      : await run('sendmail', ['-i', value], formatMail(value, message), timeout_ms);
  if (problem === undefined) return;
  const remedy =
    recipient.kind === 'program'
      ? 'check that the user hacluster can run the program on this node'
      : 'check that this node has a mail transfer agent that accepts mail from the user hacluster';
  throw new AgentError('unavailable', `failed to send "${subject}" to ${value}: ${problem}; ${remedy}`);
}

/** @returns what went wrong, or undefined */
async function run(
  program: string,
  args: readonly string[],
  input: string,
  timeout_ms: number,
): Promise<string | undefined> {
  // A mailer may leave a child that delivers in the background. That child would keep a pipe open.
  const child = execa(program, args, {
    input,
    stdout: 'ignore',
    stderr: 'inherit',
    detached: true,
    reject: false,
  });
  try {
    // The timeout of execa would wait forever for a setuid sendmail that this user may not kill.
    const { exitCode, signal, code } = await bounded(program, child, timeout_ms);
    if (exitCode !== undefined) return exitCode === 0 ? undefined : `${program} exited with ${exitCode}`;
    return signal ? `${program} was killed by ${signal}` : `${program} cannot be run (${code ?? 'no cause'})`;
  } catch (error) {
    return `${messageOf(error)}${killGroup(child.pid)}`;
  }
}

/** @returns a clause for the error message if the processes may remain */
function killGroup(pid: number | undefined): string {
  try {
    if (pid !== undefined) process.kill(-pid, 'SIGKILL');
    return '';
  } catch (error) {
    return `, and cannot be killed (${messageOf(error)})`;
  }
}
