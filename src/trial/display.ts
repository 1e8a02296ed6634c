// Offers the display of a trial VM on a Unix socket, because nothing can connect to a port in its network namespace.
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { pipeline } from 'node:stream/promises';
import { selfCommand } from '../common/self-command.js';
import { DISPLAY } from './machine.js';
import type { TrialEngine } from './engine.js';

/** Starts `kemari relay-display` for each client. @returns a function that closes the socket */
export async function serveDisplay(path: string, engine: Pick<TrialEngine, 'relay'>): Promise<() => void> {
  const server = createServer((client) => {
    void engine.relay([...selfCommand(), 'relay-display'], client);
  });
  await once(server.listen(path), 'listening');
  return () => server.close();
}

/** `kemari relay-display`: connects standard input and output to the VNC server of this network namespace. */
export async function relayDisplay(): Promise<number> {
  const server = connect({ host: DISPLAY.address, port: DISPLAY.port, noDelay: true });
  await Promise.race([pipeline(process.stdin, server), pipeline(server, process.stdout)]);
  return 0;
}
