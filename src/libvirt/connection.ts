// Serves one libvirt client. Calls run concurrently and may complete in any order, as the protocol allows.
//
// Kemari speaks libvirt's protocol itself, because libvirtd cannot adopt a running process. An `<emulator>` wrapper would have
// to imitate QMP and hide every checkpoint pause, and libvirtd would become part of a failover.
import type { Readable, Writable } from 'node:stream';
import { SerialQueue } from '../common/serial-queue.js';
import type { Caller } from './admission.js';
import { LibvirtError, toLibvirtError } from './error.js';
import type { Hypervisor } from './hypervisor.js';
import { libvirtLimits } from './limits.js';
import { Output } from './output.js';
import { findProcedure } from './procedures/table.js';
import { Session } from './session.js';
import * as xdr from './wire/encode.js';
import { PROGRAM, readPackets, STATUS, TYPE, type Packet } from './wire/packet.js';

const KEEPALIVE = { ping: 1, pong: 2 } as const;

export interface Client extends Caller {
  readonly input: Readable;
  readonly output: Writable;
}

/** Checks the access that the procedure needs, then decodes its arguments and runs it. */
async function execute(call: Packet, session: Session, changes: SerialQueue): Promise<xdr.Xdr> {
  const { access, run } = findProcedure(call);
  if (access !== 'handshake' && !session.opened)
    throw new LibvirtError('denied', 'the connection is not open: open it first');
  if ((access === 'guest' || access === 'change') && session.opened?.is_read_only !== false)
    throw new LibvirtError('denied', 'the connection is read-only: connect without --readonly');
  // One change at a time, so that a client occupies at most one of the engine's control connections.
  return await (access === 'change' ? changes.run(async () => run(call, session)) : run(call, session));
}

/**
 * Returns when the client has disconnected and its calls have completed.
 * @throws LibvirtError malformed: the client violated the framing
 */
export async function serveClient(client: Client, hypervisor: Hypervisor): Promise<void> {
  const output = new Output(client.output, () => client.input.destroy());
  const session = new Session(hypervisor, output, client);
  const changes = new SerialQueue();
  const calls = new Set<Promise<unknown>>();

  const answer = async (call: Packet): Promise<void> => {
    const [status, body] = await execute(call, session, changes).then(
      (result) => [STATUS.ok, result] as const,
      (error: unknown) => [STATUS.error, xdr.error(toLibvirtError(error))] as const,
    );
    void output.send({ ...call, type: TYPE.reply, status }, body);
  };

  try {
    for await (const packet of readPackets(client.input)) {
      // A client that reads no replies causes no further work.
      await output.drained();
      if (output.is_broken) break;
      if (packet.program === PROGRAM.keepalive) {
        if (packet.procedure === KEEPALIVE.ping)
          void output.send({ ...packet, procedure: KEEPALIVE.pong }, []);
      } else if (packet.type === TYPE.stream) session.streams.receive(packet);
      else if (packet.type === TYPE.call) {
        const call: Promise<unknown> = answer(packet).finally(() => calls.delete(call));
        calls.add(call);
        if (calls.size >= libvirtLimits.calls) await Promise.race(calls);
      } else throw new LibvirtError('malformed', `a packet has the unsupported type ${packet.type}`);
    }
  } catch (error) {
    // Any other error is the loss of the connection.
    if (error instanceof LibvirtError) throw error;
  } finally {
    // A migration must remove its constraint.
    await Promise.all(calls);
    session.close();
  }
}
