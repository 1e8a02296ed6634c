// Sends one-line requests to the guest.
import { GUEST_ADDRESS } from '../networks.js';
import type { Lab } from '../lab.js';

/** Sends `line` to a guest port and returns the first line of the reply. */
export function ask(lab: Lab, port: number, line: string): Promise<string> {
  const script = `set -e; exec 3<>"/dev/tcp/$0/$1"; echo "$2" >&3; read -r -t 60 -u 3 answer; echo "$answer"`;
  return lab.client.run(['bash', '-c', script, GUEST_ADDRESS, String(port), line]);
}
