// One TCP connection to the shell of a test guest that was booted with `kemari.shell=1`.
import { createInterface } from 'node:readline';
import type { Lab } from '../lab.js';
import { GUEST_ADDRESS } from '../networks.js';
import { waitFor } from '../wait-for.js';
import { ask } from './guest-shell.js';

const PORT = 7001;
const BOOT_TIMEOUT_MS = 120_000;
const END = '@end';
/** Copies in both directions, and exits when either one ends. */
const CLIENT = 'exec 3<>"/dev/tcp/$0/$1" 4<&0; cat <&3 & cat <&4 >&3 & wait -n; kill $(jobs -p) 2>/dev/null';

export interface ShellSession {
  /** Runs a command and returns its trimmed output, including standard error. */
  run(command: string): Promise<string>;
  close(): Promise<void>;
}

/** Waits until the guest has booted, and connects. */
export async function openShell(lab: Lab): Promise<ShellSession> {
  await waitFor('the shell of the guest', () => ask(lab, PORT, 'echo up'), { timeout_ms: BOOT_TIMEOUT_MS });
  const { child } = await lab.client.start(['bash', '-c', CLIENT, GUEST_ADDRESS, String(PORT)]);
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  return {
    async run(command) {
      child.stdin.write(`{ ${command}; } 2>&1; echo; echo ${END}\n`);
      const output = [];
      for (let line = await lines.next(); line.value !== END; line = await lines.next()) {
        if (line.done === true) throw new Error(`the connection closed during ${command}`);
        output.push(line.value);
      }
      return output.join('\n').trim();
    },
    async close() {
      child.stdin.end();
      await child;
    },
  };
}
