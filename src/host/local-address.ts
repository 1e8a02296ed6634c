import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { isIPv6 } from 'node:net';
import { systemCodeOf } from '../common/error.js';

/** Whether this host lacks an IP address. It binds a socket, because Node.js lists no interface without carrier. Never throws. */
export async function lacksAddress(address: string): Promise<boolean> {
  const socket = createSocket(isIPv6(address) ? 'udp6' : 'udp4');
  try {
    await once(socket.bind(0, address), 'listening');
    return false;
  } catch (error) {
    return systemCodeOf(error) === 'EADDRNOTAVAIL';
  } finally {
    socket.close();
  }
}
