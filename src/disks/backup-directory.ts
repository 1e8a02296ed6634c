import { mkdir, readdir, rename, rm, rmdir, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { writeDurably } from '../common/durable-file.js';
import { AgentError, messageOf, systemCodeOf } from '../common/error.js';
import { openBackupFile } from './backup-file.js';
import { imageChecksum } from './checksum.js';
import { DOMAIN_FILE, MANIFEST_FILE, imageOf, type Manifest } from './manifest.js';
import type { Reporter } from './reporter.js';

/** A backup in progress. Its images get their final names only when all of them are complete. */
export class BackupDirectory {
  readonly #path: string;
  readonly #disks: readonly string[];
  readonly #wasCreated: boolean;

  private constructor(path: string, disks: readonly string[], wasCreated: boolean) {
    this.#path = path;
    this.#disks = disks;
    this.#wasCreated = wasCreated;
  }

  /** Takes a new or empty directory and stores the domain XML in it. @throws AgentError refused */
  static async create(path: string, disks: readonly string[], xml: Uint8Array): Promise<BackupDirectory> {
    let directory: BackupDirectory | undefined;
    try {
      const wasCreated = (await mkdir(path, { recursive: true, mode: 0o700 })) !== undefined;
      if ((await readdir(path)).some((name) => name !== 'lost+found'))
        throw new AgentError('refused', `${path} is not empty: choose a new directory`);
      directory = new BackupDirectory(path, disks, wasCreated);
      // Of two concurrent backups, only one creates this file.
      await writeFile(join(path, DOMAIN_FILE), xml, { flag: 'wx', mode: 0o600, flush: true });
      return directory;
    } catch (error) {
      if (error instanceof AgentError) throw error;
      if (systemCodeOf(error) !== 'EEXIST') await directory?.discard();
      throw new AgentError('refused', `failed to write to ${path}: ${messageOf(error)}`, { cause: error });
    }
  }

  get partialImages(): string[] {
    return this.#disks.map((name) => this.#partial(name));
  }

  /**
   * Computes the checksums and writes the manifest.
   * @param mounts the mount point of each disk that is an image file
   * @throws AgentError refused
   */
  async complete(
    details: Omit<Manifest, 'disks'>,
    mounts: ReadonlyMap<string, string>,
    signal: AbortSignal,
    report: Reporter,
  ): Promise<Manifest> {
    try {
      const sizes = await Promise.all(this.partialImages.map(async (image) => (await stat(image)).size));
      const total = sizes.reduce((sum, bytes) => sum + bytes, 0);
      const disks = [];
      let done = 0;
      for (const name of this.#disks) {
        const image = await openBackupFile(this.#partial(name));
        if (!image) throw new Error(`${this.#partial(name)} is missing`);
        const checksum = await imageChecksum(image, signal, (offset) => {
          report.progress('Computing checksums', done + offset, total);
        }).finally(() => image.handle.close());
        done += image.bytes;
        disks.push({ name, bytes: image.bytes, checksum, mount: mounts.get(name) });
      }
      for (const name of this.#disks) await rename(this.#partial(name), imageOf(this.#path, name));
      const manifest = { ...details, disks };
      await writeDurably(join(this.#path, MANIFEST_FILE), `${JSON.stringify(manifest, null, 2)}\n`, 0o600);
      return manifest;
    } catch (error) {
      if (signal.aborted) throw new AgentError('refused', 'cancelled');
      const message = `failed to complete ${this.#path}: ${messageOf(error)}`;
      throw new AgentError('refused', message, { cause: error });
    }
  }

  /** Removes what this backup has written. Never throws, so that the cause of the failure is reported. */
  async discard(): Promise<void> {
    const images = this.#disks.map((name) => imageOf(this.#path, name));
    const records = [MANIFEST_FILE, DOMAIN_FILE].map((name) => join(this.#path, name));
    for (const file of [...records, ...images, ...this.partialImages])
      await rm(file, { force: true }).catch(() => undefined);
    if (this.#wasCreated) await rmdir(this.#path).catch(() => undefined);
  }

  #partial(disk: string): string {
    return `${imageOf(this.#path, disk)}.partial`;
  }
}
