import { chmod, rm } from 'node:fs/promises';
import { createServer, type Server, type Socket } from 'node:net';
import type { Logger } from 'pino';
import * as v from 'valibot';
import { AgentError, messageOf, quote, toAgentError } from '../common/error.js';
import { lineSplitter } from '../common/line-channel.js';
import { parseLine } from '../common/message.js';
import { supervisorRequest, type SupervisorRequest } from './client/protocol.js';
import { requireFreezable, type FileSystemFreeze } from './freeze/file-system-freeze.js';
import type { Supervisor } from './supervisor.js';

/** The objects that execute requests. */
export interface Handlers {
  readonly supervisor: Supervisor;
  readonly fileSystems: FileSystemFreeze;
}

/** Listens on supervisor.sock. This process holds the lock, so an existing socket file is stale. */
export async function serve(
  path: string,
  handlers: Handlers,
  log: Logger,
  onStopped: () => void,
): Promise<Server> {
  await rm(path, { force: true });
  const server = createServer((socket) => {
    handleConnection(socket, handlers, log, onStopped);
  });
  await new Promise<void>((resolve, reject) => {
    server.once('error', reject);
    server.listen(path, resolve);
  });
  await chmod(path, 0o600);
  return server;
}

function handleConnection(socket: Socket, handlers: Handlers, log: Logger, onStopped: () => void): void {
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
        void perform(handlers, request.output).then(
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

async function perform(
  { supervisor, fileSystems }: Handlers,
  request: SupervisorRequest,
): Promise<Record<string, unknown>> {
  switch (request.command) {
    case 'ping':
      return {};
    case 'status':
      if (request.probe) await supervisor.republish();
      return { ...(await supervisor.status()) };
    case 'promote':
      return { promoted: await supervisor.promote(request.timeout_ms) };
    case 'demote':
      await supervisor.demote(request.timeout_ms, request.shutdown_ms, request.shutdown_mode ?? 'acpi');
      return {};
    case 'force-boot':
      await supervisor.forceBoot();
      return {};
    case 'disarm':
      return { was_bound: await supervisor.disarm(request.force) };
    case 'discard-replica':
      await supervisor.discardReplica();
      return {};
    case 'fencing':
      return { ...(await supervisor.fencing()) };
    case 'freeze':
      requireFreezable((await supervisor.status()).engine);
      return { count: await fileSystems.freeze() };
    case 'thaw':
      return { was_frozen: await fileSystems.thaw() };
    case 'check':
      await supervisor.check(request.timeout_ms);
      return {};
    case 'health':
      supervisor.noteHealth(request.sick);
      return {};
    case 'host':
      supervisor.noteHost(request.trouble);
      return {};
    case 'apply-parameters':
      return { rejection: (await supervisor.applyParameters()) ?? null };
    case 'unheeded':
      supervisor.noteReloadError(request.why);
      return {};
    case 'reload':
      await supervisor.reload(request.tuning, request.log_level);
      return {};
    case 'stop':
      await supervisor.stop(request.shutdown_ms, request.shutdown_mode ?? 'acpi');
      return {};
  }
}
