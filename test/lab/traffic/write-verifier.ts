// Generates guest disk writes and verifies that every acknowledged write is durable.
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { GUEST_ADDRESS } from '../networks.js';
import { ask } from '../kemari/guest-shell.js';
import type { Lab } from '../lab.js';
import { PROJECT } from '../project.js';
import { waitFor } from '../wait-for.js';
import { COUNTER_PORT, Traffic } from './traffic.js';

const ENTRY_TIMEOUT_MS = 60_000;

/** Holds several minutes of entries at 1,000 per second. */
export const VERIFIER_DISK_SIZE = '512M';

/** The guest service that stores the entries. In requests and replies, %d is the entry number. */
interface Backend {
  readonly port: number;
  readonly request: string;
  readonly answer: string;
  /** The request for the entry count. The reply is -1 if the sequence has gaps. */
  readonly count: string;
}

const SQL = {
  answer: '%d',
  count: 'SELECT CASE WHEN count(*) = coalesce(max(entry) + 1, 0) THEN count(*) ELSE -1 END FROM ledger;',
} as const;

const BACKENDS = {
  /** The test guest's service: a block for each entry, on the first disk or in a file. */
  file: { port: COUNTER_PORT, request: 'note %d', answer: 'note %d', count: 'noted' },
  PostgreSQL: { ...SQL, port: 7023, request: 'INSERT INTO ledger VALUES (%d) RETURNING entry;' },
  // SQLite emits RETURNING rows before the commit, so use a separate SELECT. It exits on an error.
  SQLite: { ...SQL, port: 7024, request: 'INSERT INTO ledger VALUES (%d); SELECT %d;' },
} as const satisfies Record<string, Backend>;

export type BackendName = keyof typeof BACKENDS;
export const BACKEND_NAMES = Object.keys(BACKENDS) as readonly BackendName[];

export interface WriterOptions {
  /** The pause after each entry. Defaults to 0. */
  readonly pause_s?: number;
  /** The number of entries on disk, if a closed verifier has just counted them. */
  readonly first?: number | undefined;
}

/** As in traffic.c, caps the retransmission backoff of later writers. Kernels before Linux 6.15 lack this setting. */
export async function capBackoff(lab: Lab): Promise<void> {
  await lab.client.exec(['sh', '-c', 'echo 5000 >/proc/sys/net/ipv4/tcp_rto_max_ms']);
}

export class WriteVerifier {
  /** The number of consecutive entries that the guest has acknowledged as durable. */
  entries: number;
  /** The time of each acknowledgement that this verifier has received. */
  readonly answers: { readonly arrived_ms: number }[] = [];
  readonly #lab: Lab;
  readonly #backend: BackendName;
  readonly #end: () => void;
  readonly #ended: Promise<{ readonly exitCode?: number }>;
  #hasEnded = false;

  private constructor(
    lab: Lab,
    backend: BackendName,
    entries: number,
    end: () => void,
    ended: Promise<{ readonly exitCode?: number }>,
  ) {
    this.#lab = lab;
    this.#backend = backend;
    this.entries = entries;
    this.#end = end;
    this.#ended = ended;
  }

  /** Starts appending after the entries that are already on disk. */
  static async open(
    lab: Lab,
    backend: BackendName = 'file',
    { pause_s = 0, first }: WriterOptions = {},
  ): Promise<WriteVerifier> {
    await Traffic.guestIsUp(lab);
    const entries = first ?? (await countOf(lab, backend));
    const { port, request, answer } = BACKENDS[backend];
    const program = join(PROJECT, 'test/lab/traffic/write-verifier.sh');
    const { child } = await lab.client.start([
      ...['bash', program, GUEST_ADDRESS, String(port)],
      ...[String(entries), request, answer, String(pause_s)],
    ]);
    const verifier = new WriteVerifier(lab, backend, entries, () => child.stdin.end(), child);
    createInterface({ input: child.stdout })
      .on('line', (line) => {
        verifier.entries = Number(line) + 1;
        verifier.answers.push({ arrived_ms: Date.now() });
      })
      .once('close', () => {
        verifier.#hasEnded = true;
      });
    return verifier;
  }

  /** Waits for `count` more entries. Throws if a write fails, for example on a full disk. */
  async waitForEntries(count: number): Promise<void> {
    const wanted = this.entries + count;
    const isThere = (): boolean => this.entries >= wanted;
    await waitFor(`${count} more ${this.#backend} entries`, () => isThere() || this.#hasEnded, {
      timeout_ms: ENTRY_TIMEOUT_MS,
      interval_ms: 10,
    });
    if (!isThere()) throw new Error(`the ${this.#backend} writer exited after ${this.entries} entries`);
  }

  /** Stops writing. Throws unless the disk holds exactly the acknowledged entries. */
  async close(): Promise<void> {
    this.#end();
    const { exitCode } = await this.#ended;
    if (exitCode !== 0) throw new Error(`the ${this.#backend} writer failed after ${this.entries} entries`);
    await this.#check(0);
  }

  /** Like `close`, but tolerates a lost connection and one unacknowledged entry on disk. */
  async closeAfterOutage(): Promise<void> {
    this.#end();
    await this.#ended;
    await this.#check(1);
  }

  /** Counts the entries of a closed verifier again. After a boot, they come from the disk and not from a cache. */
  async recount(): Promise<void> {
    await this.#check(0);
  }

  async #check(unacknowledged: number): Promise<void> {
    const found = await countOf(this.#lab, this.#backend);
    if (found < this.entries || found > this.entries + unacknowledged)
      throw new Error(`${this.#backend} holds ${found} entries but acknowledged ${this.entries}`);
    this.entries = found;
  }
}

async function countOf(lab: Lab, backend: BackendName): Promise<number> {
  const { port, count } = BACKENDS[backend];
  const answer = await ask(lab, port, count);
  const entries = Number(/(-?\d+)$/.exec(answer)?.[1]);
  if (!(entries >= 0)) throw new Error(`the ${backend} entries are incomplete or unreadable: ${answer}`);
  return entries;
}
