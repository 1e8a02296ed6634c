// Asks the engine about its change record. See native/src/disk/access/protocol.rs.
import { once } from 'node:events';
import { connect } from 'node:net';
import { createInterface } from 'node:readline';
import * as v from 'valibot';
import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import { parseLine } from '../common/message.js';

const answer = v.object({
  ok: v.object({ ids: v.array(v.array(v.string())), peer_lacks_support: v.boolean() }),
});
/** Release 0.2.0 cannot parse the request, and so does not repeat its ID. */
const unknownRequest = v.object({ id: v.literal(0), error: v.string() });

export interface EngineDisks {
  readonly sizes: readonly number[];
  /** For each disk, the backups whose changes are known. */
  readonly ids: readonly (readonly string[])[];
}

/** @throws AgentError refused if a node runs a release without incremental backups */
export async function readChangeRecord(socket: string): Promise<EngineDisks> {
  const reply = await request(socket, 'backups');
  if (v.is(unknownRequest, reply)) throw unsupported('the engine on this node');
  const { ids, peer_lacks_support } = parse(answer, reply).ok;
  if (peer_lacks_support) throw unsupported('the secondary');
  return { ids, sizes: parse(v.object({ ok: v.array(v.number()) }), await request(socket, 'sizes')).ok };
}

function unsupported(who: string): AgentError {
  const remedy = 'complete the upgrade on all nodes, or omit --incremental';
  return new AgentError('refused', `${who} runs a release without incremental backups: ${remedy}`);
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
