// Sends QMP commands to a QEMU that no engine controls.
import { createConnection } from 'node:net';
import { createInterface } from 'node:readline';

const REPLY_TIMEOUT_MS = 30_000;

/** The QEMU option that serves QMP on `socket`. */
export function qmpOption(socket: string): string[] {
  return ['-qmp', `unix:${socket},server=on,wait=off`];
}

/** Runs one QMP command on a new connection. */
export async function qmp(socket: string, execute: string, args?: object): Promise<unknown> {
  const connection = createConnection(socket).setTimeout(REPLY_TIMEOUT_MS, () => {
    connection.destroy(new Error(`${execute}: QEMU did not reply within ${REPLY_TIMEOUT_MS / 1000} s`));
  });
  const commands = [{ execute: 'qmp_capabilities' }, { execute, arguments: args, id: 1 }];
  connection.write(commands.map((one) => `${JSON.stringify(one)}\n`).join(''));
  try {
    for await (const line of createInterface({ input: connection })) {
      const answer = JSON.parse(line) as { id?: number; return?: unknown; error?: { desc: string } };
      if (answer.error) throw new Error(`${execute}: ${answer.error.desc}`);
      if (answer.id === 1) return answer.return;
    }
    throw new Error(`${execute}: QEMU closed the QMP connection`);
  } finally {
    connection.destroy();
  }
}
