// A VNC client that only logs in (RFC 6143).
import { createCipheriv } from 'node:crypto';
import type { Place } from './place.js';

const VERSION = 'RFB 003.008\n';
const VNC_AUTHENTICATION = 2;

/** VNC uses DES with the bits of each key byte reversed. Triple DES with one key three times equals DES. */
function responseTo(challenge: Buffer, password: string): Buffer {
  const key = Buffer.alloc(8);
  key.write(password);
  const reversed = key.map((byte) =>
    [0, 1, 2, 3, 4, 5, 6, 7].reduce((sum, bit) => (sum << 1) | ((byte >> bit) & 1), 0),
  );
  return createCipheriv('des-ede3-ecb', Buffer.concat([reversed, reversed, reversed]), null).update(
    challenge,
  );
}

/** Whether the display on the node's loopback accepts the password. Throws unless it requires one. */
export async function vncAccepts(node: Place, port: number, password: string): Promise<boolean> {
  const relay = `exec 3<>/dev/tcp/127.0.0.1/${port} || exit; cat <&3 & cat >&3; kill $! 2>/dev/null`;
  const { child } = await node.start(['bash', '-c', relay]);
  const chunks = (child.stdout as AsyncIterable<Buffer>)[Symbol.asyncIterator]();
  let received = Buffer.alloc(0);
  const read = async (bytes: number): Promise<Buffer> => {
    while (received.length < bytes) {
      const next = await chunks.next();
      if (next.done === true) throw new Error(`no VNC server answers on port ${port} of ${node.name}`);
      received = Buffer.concat([received, next.value]);
    }
    const taken = received.subarray(0, bytes);
    received = received.subarray(bytes);
    return taken;
  };
  try {
    await read(VERSION.length);
    child.stdin.write(VERSION);
    const offered = await read((await read(1)).readUInt8());
    if (!offered.equals(Buffer.of(VNC_AUTHENTICATION)))
      throw new Error(`the display offers the security types ${offered.join(', ')}`);
    child.stdin.write(offered);
    child.stdin.write(responseTo(await read(16), password));
    return (await read(4)).readUInt32BE() === 0;
  } finally {
    child.stdin.end();
  }
}
