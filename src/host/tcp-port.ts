import { once } from 'node:events';
import { connect } from 'node:net';
import { systemCodeOf } from '../common/error.js';
import { limits } from '../common/limits.js';

/** Opens and closes a connection. Returns why that fails, or undefined. Never throws. @param from the local address */
export async function whyCannotConnect(
  address: string,
  port: number,
  from?: string,
): Promise<string | undefined> {
  const socket = connect({ host: address, port, ...(from !== undefined && { localAddress: from }) });
  try {
    await once(socket, 'connect', { signal: AbortSignal.timeout(limits.port_test_ms) });
    return undefined;
  } catch (error) {
    const code = systemCodeOf(error);
    return code === undefined || code === 'ABORT_ERR' ? 'no answer' : code;
  } finally {
    socket.destroy();
  }
}
