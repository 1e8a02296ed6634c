// Asks the engine about its change record. See native/src/disk/access/protocol.rs.
import { once } from 'node:events';
import { connect } from 'node:net';
import { createInterface } from 'node:readline';
import * as v from 'valibot';
import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import { parseLine } from '../common/message.js';

const answer = v.object({ ok: v.object({ ids: v.array(v.array(v.string())) }) });

export interface EngineDisks {
  readonly sizes: readonly number[];
  /** For each disk, the backups whose changes are known. */
  readonly ids: readonly (readonly string[])[];
}

/** @throws AgentError refused if the engine reports an error or does not answer */
export async function readChangeRecord(socket: string): Promise<EngineDisks> {
  const { ids } = parse(answer, await request(socket, 'backups')).ok;
  return { ids, sizes: parse(v.object({ ok: v.array(v.number()) }), await request(socket, 'sizes')).ok };
}

function parse<T extends v.GenericSchema>(schema: T, reply: unknown): v.InferOutput<T> {
  const found = v.safeParse(schema, reply);
  if (found.success) return found.output;
  const why = v.is(v.object({ error: v.string() }), reply) ? reply.error : 'the engine did not answer';
  throw new AgentError('refused', `failed to read the change record: ${why}; see kemari status`);
}

/** @returns undefined if the engine does not answer */
async function request(path: string, command: string): Promise<unknown> {
  const socket = connect({ path, signal: AbortSignal.timeout(limits.action_ms) });
  const lines = createInterface({ input: socket }).on('error', () => undefined);
  socket.write(`${JSON.stringify({ v: 1, id: 1, command })}\n`);
  const first = Promise.race([once(lines, 'line'), once(socket, 'close')]);
  const [line] = await first.catch((): unknown[] => []);
  socket.destroy();
  return typeof line === 'string' ? parseLine(line) : undefined;
}
