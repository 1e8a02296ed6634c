import { dirname, join } from 'node:path';
import { AgentError, messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import { blockOptionsOf, closeChain, openChain, type Chain, type ChainImage } from './backup-chain.js';
import { readBackupFile } from './backup-file.js';
import { imageChecksum, sha256 } from './checksum.js';
import { DOMAIN_FILE, readManifest, type Manifest } from './manifest.js';
import type { Reporter } from './reporter.js';

/** An image cannot be read, or differs from its checksum. */
export class DamagedImageError extends AgentError {
  readonly path: string;

  constructor(path: string, message: string, options?: ErrorOptions) {
    super('refused', message, options);
    this.path = path;
  }
}

/** The images that have been read, by path, each with its error if it is damaged. */
export type VerifiedImages = Map<string, DamagedImageError | undefined>;

/** A complete backup. Its images stay open, so that a restore writes the files that it has verified. */
export class StoredBackup {
  readonly manifest: Manifest;
  /** Undefined if the backup has no domain XML. */
  readonly xml: Buffer | undefined;
  readonly #chains = new Map<string, Chain>();

  private constructor(manifest: Manifest, xml: Buffer | undefined) {
    this.manifest = manifest;
    this.xml = xml;
  }

  /** Checks that each image has its size, also in the earlier backups. The caller must close the result. @throws AgentError refused */
  static async open(directory: string): Promise<StoredBackup> {
    const manifest = await readManifest(directory);
    const xml = await readBackupFile(join(directory, DOMAIN_FILE), limits.config_bytes);
    const backup = new StoredBackup(manifest, xml);
    try {
      for (const entry of manifest.disks) {
        if (backup.#chains.has(entry.name)) continue;
        backup.#chains.set(entry.name, await openChain(directory, manifest, entry));
      }
      return backup;
    } catch (error) {
      await backup.close();
      throw error;
    }
  }

  /** The directories of this backup and of the earlier ones that it needs. */
  get directories(): string[] {
    return [...new Set([...this.#chains.values()].flat().map(({ file }) => dirname(file.path)))];
  }

  /** The size of a disk, and the name by which qemu-img reads its contents. */
  image(disk: string): { readonly bytes: number; readonly source: string } {
    const chain = this.#chain(disk);
    return { bytes: chain[0].entry.bytes, source: `json:${JSON.stringify(blockOptionsOf(chain))}` };
  }

  /** True for a backup without a checksum of its domain XML. */
  get hasOriginalXml(): boolean {
    const { domain_sha256 } = this.manifest;
    return domain_sha256 === undefined || (this.xml !== undefined && sha256(this.xml) === domain_sha256);
  }

  #chain(disk: string): Chain {
    const chain = this.#chains.get(disk);
    if (!chain) throw new Error(`the backup has no disk ${disk}`);
    return chain;
  }

  /**
   * Compares all images that `disks` need with their checksums.
   * @param verified lets the backups of a chain share the results
   * @throws AgentError refused
   */
  async verify(
    disks: readonly string[],
    signal: AbortSignal,
    report: Reporter,
    verified: VerifiedImages = new Map(),
  ): Promise<void> {
    if (this.xml && !this.hasOriginalXml) report.warn(`${DOMAIN_FILE} has changed since the backup was made`);
    const images = disks.flatMap((disk) => this.#chain(disk));
    const total = images.reduce((sum, { file }) => sum + file.bytes, 0);
    let done = 0;
    for (const { file, entry } of images) {
      if (entry.checksum === undefined) {
        report.warn(`${file.path} cannot be verified: release 0.2.0 stored no checksums`);
        continue;
      }
      const onProgress = (offset: number): void => {
        report.progress('Verifying', done + offset, total);
      };
      if (!verified.has(file.path))
        verified.set(file.path, await findDamage({ file, entry }, signal, onProgress));
      const damage = verified.get(file.path);
      if (damage) throw damage;
      done += file.bytes;
    }
  }

  async close(): Promise<void> {
    await Promise.all([...this.#chains.values()].map(closeChain));
  }
}

/** @throws AgentError refused if `signal` is aborted */
async function findDamage(
  { file, entry }: ChainImage,
  signal: AbortSignal,
  onProgress: (offset: number) => void,
): Promise<DamagedImageError | undefined> {
  const { path } = file;
  try {
    if ((await imageChecksum(file, signal, onProgress)) === entry.checksum) return undefined;
    return new DamagedImageError(path, `${path} does not match its checksum: use another backup`);
  } catch (error) {
    if (signal.aborted) throw new AgentError('refused', 'cancelled');
    return new DamagedImageError(path, `failed to read ${path}: ${messageOf(error)}`, { cause: error });
  }
}
