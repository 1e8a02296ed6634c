// The guest with the file loads (service.c), and its client. It needs no testbed, so that failover tests can use it too.
import { link, mkdir, open, rm, symlink } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import * as v from 'valibot';
import type { Place } from '../../lab/place.js';
import { PROJECT } from '../../lab/project.js';
import { compile } from '../load/compile.js';

export const MIB = 2 ** 20;
export type Data = 'random' | 'text';

/** The MiB that each load moves. An emulated guest is slow in its page cache. */
export const LOAD_MIB = {
  ...{ scan: 128, 'direct-write': 128 },
  ...{ write: 32, copy: 32, serve: 32, 'serve-cached': 32, receive: 32 },
} as const;
export type FileLoad = keyof typeof LOAD_MIB;

const [OUT_MIB, SHIFT_MIB] = [128, 16];
/** A client that waits longer has found a stalled guest. */
const TIMEOUT_MS = 30_000;
const report = v.pipe(v.string(), v.parseJson(), v.object({ seconds: v.number(), checksum: v.string() }));

/** One run of a load. */
export interface Transfer {
  readonly bytes: number;
  /** Runs the load, and returns its duration in seconds. */
  readonly run: () => Promise<number>;
  /** @throws if the result of the run differs from the data on the host */
  readonly verify: () => Promise<void>;
}

export class BulkGuest {
  /** Holds vmlinuz, initrd.gz and disk.img. The disk must be the guest's /dev/vda. */
  readonly folder: string;
  readonly #kinds: readonly Data[];
  #runs = 0;

  private constructor(folder: string, kinds: readonly Data[]) {
    this.folder = folder;
    this.#kinds = kinds;
  }

  /** Extends the small guest. Its disk has one file for each of `kinds`. */
  static async build(folder: string, kinds: readonly Data[]): Promise<BulkGuest> {
    const small = join(PROJECT, 'cache/guest');
    const files = join(folder, 'files');
    const shell = (script: string, ...words: string[]) =>
      execa('bash', ['-o', 'pipefail', '-c', script, 'bash', ...words], { cwd: folder });
    for (const path of [files, join(folder, 'data')]) await mkdir(path, { recursive: true });
    await Promise.all([compile('../bulk/service', folder, ['-static']), compile('../bulk/client', folder)]);
    await symlink(join(small, 'vmlinuz'), join(folder, 'vmlinuz'));
    const archive = 'printf "%s\\n" service data | cpio --create --format=newc --quiet | gzip -1';
    await shell(`${archive} | cat "$1" - >initrd.gz`, join(small, 'initrd.gz'));
    for (const kind of kinds) {
      await shell('./service generate "$1" "$2" >"$1"', kind, String(OUT_MIB + SHIFT_MIB));
      await link(join(folder, kind), join(files, kind));
    }
    // The loads overwrite allocated blocks, so that all rounds do the same work.
    await shell('head -c "$1"M /dev/zero | tr "\\0" x >files/out', String(OUT_MIB));
    const eager = 'lazy_itable_init=0,lazy_journal_init=0';
    await shell(`mke2fs -q -t ext4 -b 4096 -N 64 -E ${eager} -d files disk.img 512M`);
    await rm(files, { recursive: true });
    return new BulkGuest(folder, kinds);
  }

  /** Each run starts elsewhere in the file. Otherwise the guest would overwrite pages with the same data. */
  #nextOffset(): number {
    this.#runs += 1;
    return (this.#runs * 1021 * 4096) % (SHIFT_MIB * MIB);
  }

  /** Returns test data for a load that runs in another guest. */
  async sample(data: Data, bytes: number): Promise<Buffer> {
    const file = await open(join(this.folder, data));
    const reading = file.read(Buffer.alloc(bytes), 0, bytes, this.#nextOffset());
    return (await reading.finally(() => file.close())).buffer;
  }

  #command(address: string, ...words: (string | number)[]): string[] {
    return ['env', '-C', this.folder, './client', address, ...words.map(String)];
  }

  /** Empties the guest's page cache, and returns a load that is ready to run. A guest runs one load at a time. */
  async prepare(
    client: Place,
    address: string,
    load: FileLoad,
    data: Data,
    timeout_ms = TIMEOUT_MS,
  ): Promise<Transfer> {
    const bytes = LOAD_MIB[load] * MIB;
    const words = [load, data, String(this.#nextOffset()), String(bytes)];
    const ask = async (verb: 'prepare' | 'run' | 'sum') =>
      v.parse(report, await client.run(this.#command(address, verb, ...words), { timeout_ms }));
    let downloaded = '';
    await ask('prepare');
    return {
      bytes,
      run: async () => {
        const { seconds, checksum } = await ask('run');
        downloaded = checksum;
        return seconds;
      },
      verify: async () => {
        const found = load.startsWith('serve') ? downloaded : (await ask('sum')).checksum;
        const { stdout } = await execa('./service', ['expect', ...words], { cwd: this.folder });
        if (found !== stdout)
          throw new Error(`the load ${load} on ${address} produced the checksum ${found}, not ${stdout}`);
      },
    };
  }

  /** Returns whether the guest completes a read from its disk in time. */
  async diskAnswers(client: Place, address: string, timeout_ms: number): Promise<boolean> {
    const command = this.#command(address, 'sum', 'copy', this.#kinds[0] ?? '', 0, MIB);
    return (await client.exec(command, { timeout_ms })).exit_code === 0;
  }
}
