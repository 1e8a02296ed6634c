import { AgentError } from '../common/error.js';

/** A program and its options. It is called like ssh, with a host and a shell command. */
export type RemoteShell = readonly [string, ...string[]];

/** Reads the last `--rsh`. @throws AgentError refused */
export function parseRemoteShell(values: readonly string[]): RemoteShell {
  const [program, ...options] = (values.at(-1) ?? 'ssh').split(/\s+/).filter((word) => word !== '');
  if (program === undefined) throw new AgentError('refused', '--rsh is empty: give a command such as ssh');
  return [program, ...options];
}
