import { lookup } from 'node:dns/promises';
import { isIP } from 'node:net';
import { execa } from 'execa';
import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';

/**
 * The addresses of a host, in the resolver's order.
 *
 * Node.js cannot exit while getaddrinfo(3) waits for a silent name server, which can take a minute. A child process
 * therefore tries first. Its exit status does not tell an unknown name from a server's failure, so the lookup is repeated.
 *
 * @throws the error of getaddrinfo(3), or AgentError timeout
 */
export async function lookUpHost(name: string): Promise<string[]> {
  if (isIP(name) !== 0) return [name];
  const options = { reject: false, stdio: 'ignore', timeout: limits.look_up_ms } as const;
  const { timedOut } = await execa('getent', ['ahosts', '--', name], options);
  if (timedOut) throw new AgentError('timeout', 'the name server does not answer');
  return (await lookup(name, { all: true })).map(({ address }) => address);
}
