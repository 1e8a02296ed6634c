// A stream of random data through one SSH session. The guest echoes the data and writes it synchronously to its disk.
import { createHash, randomBytes } from 'node:crypto';
import type { Lab } from '../../lab/lab.js';
import type { Place } from '../../lab/place.js';
import { waitFor } from '../../lab/wait-for.js';
import { ssh, sshCommand } from './ssh.js';

const FILE = '/root/stream';
const BLOCK_BYTES = 8192;
const BLOCK_INTERVAL_MS = 50;
/** The client pauses when this much data is waiting for its echo. */
const WINDOW_BYTES = 32 * BLOCK_BYTES;
const PROGRESS_TIMEOUT_MS = 180_000;

type Session = Awaited<ReturnType<Place['start']>>['child'];

export class SshStream {
  readonly #session: Session;
  readonly #timer: NodeJS.Timeout;
  readonly #sent = { hash: createHash('sha256'), bytes: 0 };
  readonly #echoed = { hash: createHash('sha256'), bytes: 0 };
  #exited = false;

  private constructor(session: Session) {
    this.#session = session;
    session.stdout.on('data', (data: Buffer) => {
      this.#echoed.hash.update(data);
      this.#echoed.bytes += data.length;
    });
    this.#timer = setInterval(() => {
      if (this.#sent.bytes - this.#echoed.bytes >= WINDOW_BYTES) return;
      const block = randomBytes(BLOCK_BYTES);
      this.#sent.hash.update(block);
      this.#sent.bytes += block.length;
      session.stdin.write(block);
    }, BLOCK_INTERVAL_MS);
    session.once('exit', () => {
      this.#exited = true;
      clearInterval(this.#timer);
    });
  }

  static async open(lab: Lab): Promise<SshStream> {
    const script = `{ tee /dev/fd/3 | dd of=${FILE} bs=64K oflag=dsync status=none; } 3>&1`;
    return new SshStream((await lab.client.start(sshCommand(script))).child);
  }

  /** Waits until the guest has echoed two windows of data that the client sends after this call. */
  async waitForProgress(): Promise<void> {
    const target_bytes = this.#sent.bytes + 2 * WINDOW_BYTES;
    await waitFor(
      'the guest to echo the SSH stream',
      () => this.#exited || this.#echoed.bytes >= target_bytes,
      {
        timeout_ms: PROGRESS_TIMEOUT_MS,
      },
    );
    if (this.#exited) throw new Error(`the SSH session closed after ${this.#echoed.bytes} bytes`);
  }

  /** Ends the session. Returns the exit code of ssh and the SHA-256 checksums of both directions. */
  async close(): Promise<{ exit_code: number | undefined; sent: string; echoed: string }> {
    clearInterval(this.#timer);
    this.#session.stdin.end();
    const { exitCode } = await this.#session;
    return {
      exit_code: exitCode,
      sent: this.#sent.hash.digest('hex'),
      echoed: this.#echoed.hash.digest('hex'),
    };
  }
}

/** The SHA-256 checksum of the stream's file in the guest. */
export function readStoredChecksum(lab: Lab): Promise<string> {
  return ssh(lab, `sha256sum ${FILE} | cut -d' ' -f1`);
}
