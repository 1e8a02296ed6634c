import { readdir, rename, rm, rmdir, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { mkdirDurably, writeDurably } from '../common/durable-file.js';
import { AgentError, messageOf, systemCodeOf } from '../common/error.js';
import { createOverlayImage } from '../host/images.js';
import { openBackupFile } from './backup-file.js';
import { imageChecksum } from './checksum.js';
import { DOMAIN_FILE, MANIFEST_FILE, imageOf, type DiskEntry, type Manifest } from './manifest.js';
import type { Reporter } from './reporter.js';

/** The image that an overlay is based on. */
export interface Backing {
  /** Relative to the new backup. It is the same for all disks. */
  readonly directory: string;
  readonly file: string;
  readonly format: 'raw' | 'qcow2';
  readonly id: string;
}

/** A backup in progress. Its images get their final names only when all of them are complete. */
export class BackupDirectory {
  readonly path: string;
  readonly #disks: readonly string[];
  readonly #wasCreated: boolean;
  readonly #overlays = new Map<string, Backing & { readonly bytes: number }>();

  private constructor(path: string, disks: readonly string[], wasCreated: boolean) {
    this.path = path;
    this.#disks = disks;
    this.#wasCreated = wasCreated;
  }

  /** Takes a new or empty directory and stores the domain XML in it. @throws AgentError refused */
  static async create(path: string, disks: readonly string[], xml: Uint8Array): Promise<BackupDirectory> {
    let directory: BackupDirectory | undefined;
    try {
      const wasCreated = await mkdirDurably(path, 0o700);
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

  /** Makes the image of a disk an empty qcow2 overlay. @throws AgentError refused */
  async createOverlay(disk: string, bytes: number, backing: Backing): Promise<void> {
    this.#overlays.set(disk, { ...backing, bytes });
    const [path, name] = [this.#partial(disk), join(backing.directory, backing.file)];
    try {
      // qemu-img would make the file readable for all users.
      await writeFile(path, '', { flag: 'wx', mode: 0o600 });
      await createOverlayImage(path, bytes, name, backing.format);
    } catch (error) {
      throw new AgentError('refused', `failed to create ${path}: ${messageOf(error)}`, { cause: error });
    }
  }

  /**
   * Computes the checksums and writes the manifest.
   * @param known further fields of each disk, by its name
   * @throws AgentError refused
   */
  async complete(
    details: Omit<Manifest, 'version' | 'base' | 'disks'>,
    known: ReadonlyMap<string, Pick<DiskEntry, 'mount' | 'id'>>,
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
        const backing = this.#overlays.get(name);
        const overlay = backing && { base_id: backing.id, file_bytes: image.bytes };
        disks.push({ name, bytes: backing?.bytes ?? image.bytes, checksum, ...known.get(name), overlay });
      }
      for (const name of this.#disks) await rename(this.#partial(name), this.#image(name));
      const [backing] = this.#overlays.values();
      const manifest: Manifest = { version: 1, ...details, disks };
      if (backing) Object.assign(manifest, { version: 2, base: backing.directory });
      await writeDurably(join(this.path, MANIFEST_FILE), `${JSON.stringify(manifest, null, 2)}\n`, 0o600);
      return manifest;
    } catch (error) {
      if (signal.aborted) throw new AgentError('refused', 'cancelled');
      const message = `failed to complete ${this.path}: ${messageOf(error)}`;
      throw new AgentError('refused', message, { cause: error });
    }
  }

  /** Removes what this backup has written. Never throws, so that the cause of the failure is reported. */
  async discard(): Promise<void> {
    const images = this.#disks.map((name) => this.#image(name));
    const records = [MANIFEST_FILE, DOMAIN_FILE].map((name) => join(this.path, name));
    for (const file of [...records, ...images, ...this.partialImages])
      await rm(file, { force: true }).catch(() => undefined);
    if (this.#wasCreated) await rmdir(this.path).catch(() => undefined);
  }

  #image(name: string): string {
    return imageOf(this.path, { name, overlay: this.#overlays.get(name) });
  }

  #partial(disk: string): string {
    return `${this.#image(disk)}.partial`;
  }
}
