// Runs external commands for the power controller.
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

const run = promisify(execFile);

/** Runs `file` and returns its stdout. On failure, the error includes its stderr. */
export async function command(file: string, args: readonly string[], input?: string): Promise<string> {
  const child = run(file, [...args], { encoding: 'utf8' });
  // Ignore EPIPE if the child exits early. Its exit status reports the failure.
  child.child.stdin?.on('error', () => undefined).end(input);
  return (await child).stdout;
}

/** Runs a batch of ip(8) commands. */
export async function ip(lines: readonly string[]): Promise<void> {
  await command('ip', ['-batch', '-'], `${lines.join('\n')}\n`);
}
