// Detects a full resync of a raw image with any release. Each node's image gets a different marker in a block that the guest
// never uses. Kemari does not notice these writes while its engine runs, so only a full resync replaces a marker.
import { expect } from 'vitest';
import type { Lab } from '../../lab/lab.js';

/** Far from the entries of the write verifier and from the files of file-copies.ts. */
const OFFSET_MIB = 1024;
const SECTOR = OFFSET_MIB * 2048;

export class ResyncDetector {
  readonly #lab: Lab;
  readonly #image: string;

  private constructor(lab: Lab, image: string) {
    this.#lab = lab;
    this.#image = image;
  }

  /** The guest must be protected. */
  static async start(lab: Lab, image: string): Promise<ResyncDetector> {
    const detector = new ResyncDetector(lab, image);
    for (const node of lab.nodes) await detector.#write(node, node);
    return detector;
  }

  async expectNoFullResync(step: string): Promise<void> {
    for (const node of this.#lab.nodes) {
      const sector = await this.#lab.node(node).run(['dd', `if=${this.#image}`, `skip=${SECTOR}`, 'count=1']);
      expect(sector.replaceAll('\0', ''), `${step} has caused a full resync of ${node}`).toBe(node);
    }
  }

  /** Removes the markers, so that the images are equal again. The guest must be protected. */
  async stop(): Promise<void> {
    for (const node of this.#lab.nodes) await this.#write(node, '\0');
  }

  async #write(node: string, input: string): Promise<void> {
    const command = ['dd', `of=${this.#image}`, `seek=${SECTOR}`, 'conv=notrunc,sync'];
    await this.#lab.node(node).run(command, { input });
  }
}
