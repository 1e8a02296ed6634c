// Runs the commands that need a shell on the peer.
import type { ExecResult } from '../../lab/place.js';
import type { ProtectedGuest } from '../protected-guest.js';
import { SLOW, kemari } from './disk-commands.js';

/** Replaces ssh, because the test nodes run no sshd. It passes the command and its streams through FIFOs. */
const RSH = `printf '%s\\n' "$2" >"/srv/$1.command"; cat "/srv/$1.out" & exec cat >"/srv/$1.in"`;

export async function installRemoteShell({ lab }: ProtectedGuest): Promise<void> {
  for (const node of lab.machines)
    await lab.node(node).run(['bash', '-c', `mkfifo /srv/${node}.{command,in,out}`]);
  await lab.node('n1').run(['tee', '/srv/rsh'], { input: RSH });
}

export const RSH_OPTION = ['--rsh', 'sh /srv/rsh'];

/** Serves one remote command on `peer` during `work`. */
export async function withRemoteShell<T>(
  { lab }: ProtectedGuest,
  peer: string,
  work: () => Promise<T>,
): Promise<T> {
  const serve = `read -r line </srv/${peer}.command; sh -c "$line" >/srv/${peer}.out </srv/${peer}.in`;
  const [result] = await Promise.all([work(), lab.node(peer).run(['bash', '-c', serve], SLOW)]);
  return result;
}

export function verifyFrom(guest: ProtectedGuest, primary: string, ...more: string[]): Promise<ExecResult> {
  return withRemoteShell(guest, guest.other(primary), () =>
    kemari(guest, primary, 'verify', ...RSH_OPTION, ...more),
  );
}
