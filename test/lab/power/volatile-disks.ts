// The option volatile_disks: file systems that lose their unflushed writes in a power cut.
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { FileSystem } from '../settings.js';

/** Each folder has its own disk, so that a flush in one does not hide a missing flush in another. Must match boot.sh. */
export const VOLATILE_FOLDERS = ['/etc/kemari', '/var/lib/kemari', '/var/lib/images'] as const;

export class VolatileDisks {
  readonly #script: string;
  readonly #root: string;
  readonly #type: FileSystem;
  readonly #powered = new Set<string>();

  constructor(script: string, run: string, type: FileSystem) {
    [this.#script, this.#root, this.#type] = [script, join(run, 'disks'), type];
  }

  async create(nodes: readonly string[]): Promise<void> {
    for (const node of nodes) await this.#mountNode(node);
    await this.#mount('store');
  }

  on(node: string): void {
    this.#powered.add(node);
  }

  /** The shared storage loses power with the last node. All disks are readable again on return. */
  async off(node: string): Promise<void> {
    this.#powered.delete(node);
    await Promise.all([this.#mountNode(node), this.#powered.size === 0 && this.#mount('store')]);
  }

  async #mountNode(node: string): Promise<void> {
    await Promise.all(VOLATILE_FOLDERS.map((folder) => this.#mount(join(node, 'upper', folder))));
  }

  async #mount(folder: string): Promise<void> {
    const medium = join(this.#root, 'media', folder.replaceAll('/', '-'));
    await promisify(execFile)(this.#script, [this.#type, medium, join(this.#root, folder)]);
  }
}
