import { join } from 'node:path';
import { AgentError, messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import { openBackupFile, readBackupFile, type BackupFile } from './backup-file.js';
import { imageChecksum, sha256 } from './checksum.js';
import { DOMAIN_FILE, imageOf, readManifest, type Manifest } from './manifest.js';
import type { Reporter } from './reporter.js';

/** A complete backup. Its images stay open, so that a restore writes the files that it has verified. */
export class StoredBackup {
  readonly manifest: Manifest;
  /** Undefined if the backup has no domain XML. */
  readonly xml: Buffer | undefined;
  readonly #images = new Map<string, BackupFile>();

  private constructor(manifest: Manifest, xml: Buffer | undefined) {
    this.manifest = manifest;
    this.xml = xml;
  }

  /** Checks that each image has its size. The caller must close the result. @throws AgentError refused */
  static async open(directory: string): Promise<StoredBackup> {
    const manifest = await readManifest(directory);
    const xml = await readBackupFile(join(directory, DOMAIN_FILE), limits.config_bytes);
    const backup = new StoredBackup(manifest, xml);
    try {
      for (const { name, bytes } of manifest.disks) {
        const path = imageOf(directory, name);
        const image = backup.#images.get(name) ?? (await openBackupFile(path));
        if (image) backup.#images.set(name, image);
        if (image?.bytes === bytes) continue;
        const problem = image ? `has ${image.bytes} bytes instead of ${bytes}` : 'is missing';
        throw new AgentError('refused', `${path} ${problem}: use another backup`);
      }
      return backup;
    } catch (error) {
      await backup.close();
      throw error;
    }
  }

  image(disk: string): BackupFile {
    const image = this.#images.get(disk);
    if (!image) throw new Error(`the backup has no disk ${disk}`);
    return image;
  }

  /** Compares the images of `disks` with their checksums. @throws AgentError refused */
  async verify(disks: readonly string[], signal: AbortSignal, report: Reporter): Promise<void> {
    const { domain_sha256 } = this.manifest;
    if (this.xml && domain_sha256 !== undefined && sha256(this.xml) !== domain_sha256)
      report.warn(`${DOMAIN_FILE} has changed since the backup was made`);
    const wanted = this.manifest.disks.filter(({ name }) => disks.includes(name));
    const total = wanted.reduce((sum, { bytes }) => sum + bytes, 0);
    let done = 0;
    for (const { name, bytes, checksum } of wanted) {
      const image = this.image(name);
      if (checksum === undefined) {
        report.warn(`${image.path} cannot be verified: release 0.2.0 stored no checksums`);
        continue;
      }
      const found = await imageChecksum(image, signal, (offset) => {
        report.progress('Verifying', done + offset, total);
      }).catch((error: unknown) => {
        if (signal.aborted) throw new AgentError('refused', 'cancelled');
        throw new AgentError('refused', `failed to read ${image.path}: ${messageOf(error)}`, {
          cause: error,
        });
      });
      if (found !== checksum)
        throw new AgentError('refused', `${image.path} does not match its checksum: use another backup`);
      done += bytes;
    }
  }

  async close(): Promise<void> {
    await Promise.all([...this.#images.values()].map(({ handle }) => handle.close()));
  }
}
