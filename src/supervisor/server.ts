import { chmod, rm } from 'node:fs/promises';
import { createServer, type Server, type Socket } from 'node:net';
import type { Logger } from 'pino';
import * as v from 'valibot';
import { AgentError, messageOf, quote, toAgentError } from '../common/error.js';
import { lineSplitter } from '../common/line-channel.js';
import { parseLine } from '../common/message.js';
import { supervisorRequest } from './client/protocol.js';
import type { Supervisor } from './supervisor.js';

/** Listens on supervisor.sock. This process holds the lock, so an existing socket file is stale. */
export async function serve(
  path: string,
  supervisor: Supervisor,
  log: Logger,
  onStopped: () => void,
): Promise<Server> {
  await rm(path, { force: true });
  const server = createServer((socket) => {
    handleConnection(socket, supervisor, log, onStopped);
  });
  await new Promise<void>((resolve, reject) => {
    server.once('error', reject);
    server.listen(path, resolve);
  });
  await chmod(path, 0o600);
  return server;
}

function handleConnection(socket: Socket, supervisor: Supervisor, log: Logger, onStopped: () => void): void {
  // A request completes even if its client disconnects.
  socket.on('error', () => undefined);
  const answer = (body: Record<string, unknown>, after?: () => void) => {
    socket.write(`${JSON.stringify({ v: 1, ...body })}\n`, after);
  };
  const refuse = (message: string) => {
    answer({ id: 0, error: { code: 'protocol', message } }, () => socket.destroy());
  };
  socket.on(
    'data',
    lineSplitter(
      (line) => {
        const request = v.safeParse(supervisorRequest, parseLine(line));
        if (!request.success) {
          refuse(`invalid request for protocol version 1: ${quote(request.issues[0].message)}`);
          return;
        }
        const { id, command } = request.output;
        void supervisor.perform(request.output).then(
          (ok) => {
            // Exit after a stop even if the client has disconnected.
            if (command === 'stop') onStopped();
            answer({ id, ok });
          },
          (error: unknown) => {
            const failure = toAgentError(error, 'engine-failed');
            if (!(error instanceof AgentError)) log.error({ err: error }, 'internal error');
            else log.warn({ command, code: failure.code }, messageOf(failure));
            answer({ id, error: { code: failure.code, message: failure.message } });
          },
        );
      },
      () => {
        refuse('the request is too long');
      },
    ),
  );
}
