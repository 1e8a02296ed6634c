import type { Session } from '../session.js';
import { decode, type Decoded, type Fields } from '../wire/decode.js';
import type { Xdr } from '../wire/encode.js';
import { PROGRAM, type Header, type Packet } from '../wire/packet.js';

/**
 * What a procedure needs:
 * - `handshake`: nothing. It precedes the opening of the connection.
 * - `read`: an open connection.
 * - `guest`: a connection that is not read-only.
 * - `change`: the same. The connection runs one such procedure at a time.
 */
export type Access = 'handshake' | 'read' | 'guest' | 'change';

export interface Procedure {
  readonly program: number;
  readonly number: number;
  readonly access: Access;
  readonly run: (call: Packet, session: Session) => Xdr | Promise<Xdr>;
}

/** Declares a procedure of the main program. `fields` are its arguments, in their order on the wire. */
export function procedure<Of extends Fields>(
  number: number,
  access: Access,
  fields: Of,
  handle: (args: Decoded<Of>, session: Session, call: Header) => Xdr | Promise<Xdr>,
): Procedure {
  const run: Procedure['run'] = (call, session) => handle(decode(fields, call.body), session, call);
  return { program: PROGRAM.main, number, access, run };
}
