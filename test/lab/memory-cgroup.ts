// Provokes the kernel's OOM killer inside a cgroup of its own, so that no other process can be the victim.
import { mkdir, readdir, readFile, readlink, rmdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Lab } from './lab.js';

const read = (path: string) => readFile(path, 'utf8').catch(() => '');

/** A cgroup that allows no further memory. */
export class MemoryCgroup {
  readonly #folder: string;

  private constructor(folder: string) {
    this.#folder = folder;
  }

  /** Returns undefined if this machine has swap, or does not allow such a cgroup. */
  static async create(): Promise<MemoryCgroup | undefined> {
    if ((await read('/proc/swaps')).trim().includes('\n')) return undefined;
    const own = /:memory:(.*)/.exec(await read('/proc/self/cgroup'))?.[1];
    // In version 2, a cgroup that contains processes cannot limit its children.
    const [parent, limit] =
      own === undefined ? ['', 'memory.max'] : [`memory${own}`, 'memory.limit_in_bytes'];
    const folder = join('/sys/fs/cgroup', parent, `kemari-test-${process.pid}`);
    try {
      await mkdir(folder);
      await writeFile(join(folder, limit), '4096');
      return new MemoryCgroup(folder);
    } catch {
      await rmdir(folder).catch(() => undefined);
      return undefined;
    }
  }

  /** Moves the process that has `pid` on `node` here. */
  async add(lab: Lab, node: string, pid: number): Promise<void> {
    const namespace = (await lab.exec(node, ['readlink', '/proc/self/ns/pid'])).stdout.trim();
    for (const name of (await readdir('/proc')).filter((one) => /^\d+$/.test(one))) {
      if ((await readlink(`/proc/${name}/ns/pid`).catch(() => '')) !== namespace) continue;
      if (/^NSpid:.*\t(\d+)$/m.exec(await read(`/proc/${name}/status`))?.[1] === String(pid))
        return writeFile(join(this.#folder, 'cgroup.procs'), name);
    }
    throw new Error(`${node} has no process ${pid}`);
  }

  remove(): Promise<void> {
    return rmdir(this.#folder);
  }
}
