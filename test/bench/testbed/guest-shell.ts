// The shell that the database guest offers on a TCP port.
import type { Testbed } from './testbed.js';

const SHELL_PORT = 7022;
/** The time that a command may take in addition to its expected duration. */
export const TOOL_MARGIN_MS = 60_000;

function shellCommand(address: string, line: string): string[] {
  const script = 'exec 3<>"/dev/tcp/$0/$1"; echo "$2; exit" >&3; cat <&3';
  return ['bash', '-c', script, address, String(SHELL_PORT), line];
}

/** Runs a line in the guest's shell and returns all that it prints. */
export function inGuest(
  testbed: Testbed,
  address: string,
  line: string,
  timeout_ms: number,
): Promise<string> {
  return testbed.client.run(shellCommand(address, line), { timeout_ms: timeout_ms + TOOL_MARGIN_MS });
}

/** Returns whether the guest completes a read from its root disk in time. */
export async function diskAnswers(testbed: Testbed, address: string, timeout_ms: number): Promise<boolean> {
  const read = shellCommand(address, 'dd if=/bin/sh of=/dev/null bs=4k count=1 iflag=direct');
  const { exit_code } = await testbed.client.exec(read, { timeout_ms });
  return exit_code === 0;
}
