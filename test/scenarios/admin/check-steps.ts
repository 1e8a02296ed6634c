// Reads `kemari status --check` as an operator does, and follows its advice.
import { waitFor } from '../../lab/wait-for.js';
import type { ProtectedGuest } from '../protected-guest.js';
import { WAIT, shell } from './boot-steps.js';

/** Waits until the check of the guest has this exit code and prints this text. @returns its output */
export function awaitCheck({ lab, resource }: ProtectedGuest, code: number, text: RegExp): Promise<string> {
  const check = async (): Promise<string> => {
    const { exit_code, stdout } = await lab.exec('n1', ['kemari', 'status', resource, '--check']);
    if (exit_code !== code || !text.test(stdout)) throw new Error(`exit code ${exit_code}: ${stdout}`);
    return stdout;
  };
  return waitFor(`a check of ${resource} that prints ${text.source}`, check, WAIT);
}

/** Runs the pcs commands of the first reason and its next step. */
export async function followNextStep(guest: ProtectedGuest, output: string): Promise<void> {
  const [advice = ''] = /^.*\n +next step .*$/m.exec(output) ?? [];
  const commands = [...advice.matchAll(/pcs [^;\n]*/g)].map(([command]) => command);
  console.log(advice);
  if (commands.length === 0) throw new Error(`the next step has no pcs command: ${output}`);
  await shell(guest, 'n1', commands.join('\n'));
}
