// Snapshots of a node's storage, as ZFS or LVM takes them. A rollback keeps each file's inode and modification time.
import { randomUUID } from 'node:crypto';
import { execa } from 'execa';
import type { Lab } from './lab.js';

/** A host that returns from a snapshot also has its old CIB, with the fencing constraint of that time. */
const DIRECTORIES = ['/var/lib/kemari', '/var/lib/pacemaker/cib'];

/** Stops the processes that write these files, so that the copy shows one moment. usage: STORE PATH... */
const TAKE = `writers=$(pidof kemari-engine qemu-storage-daemon pacemaker-based; pgrep -f '^/[^ ]*kemari supervise') || :
mkdir -p "$0"
resume() { for pid in $writers; do kill -CONT $pid || :; done; }
trap resume EXIT
for pid in $writers; do kill -STOP $pid || :; done
for path; do [ ! -e "$path" ] || cp -a --parents "$path" "$0"; done`;

/** `cp` overwrites an existing file in place. usage: STORE ROOT PATH... */
const RESTORE = `root=$1; shift
for path; do
  [ ! -e "$root$path" ] || find "$root$path" -depth | while read -r file; do
    [ -e "$0\${file#"$root"}" ] || rm -r "$file"
  done
  [ ! -e "$0$path" ] || cp -a --no-target-directory "$0$path" "$root$path"
done
rm -r "$0"`;

const filesOf = (images: readonly string[]): string[] =>
  images.flatMap((image) => [image, `${image}.kemari-changes`]);

export class Snapshot {
  readonly node: string;
  readonly #lab: Lab;
  readonly #paths: readonly string[];
  readonly #store = `/srv/snapshots/${randomUUID()}`;

  private constructor(lab: Lab, node: string, paths: readonly string[]) {
    this.node = node;
    this.#lab = lab;
    this.#paths = paths;
  }

  /** Saves the images, Kemari's state and the CIB of a node. The node must be on, and its instance may be running. */
  static take(lab: Lab, node: string, images: readonly string[]): Promise<Snapshot> {
    return Snapshot.#save(lab, node, [...filesOf(images), ...DIRECTORIES]);
  }

  /** Like `take`, for a volume that holds only the images. */
  static ofImages(lab: Lab, node: string, images: readonly string[]): Promise<Snapshot> {
    return Snapshot.#save(lab, node, filesOf(images));
  }

  static async #save(lab: Lab, node: string, paths: readonly string[]): Promise<Snapshot> {
    const snapshot = new Snapshot(lab, node, paths);
    await lab.note(node, 'snapshot');
    await lab.node(node).run(['bash', '-ec', TAKE, snapshot.#store, ...snapshot.#paths]);
    return snapshot;
  }

  /** Rolls the node back, and deletes the snapshot. The node must be off. */
  async restore(): Promise<void> {
    const lab = this.#lab;
    const { node } = this;
    if (await lab.power.isOn(node)) throw new Error(`cannot roll ${node} back while it is on: power it off`);
    await lab.note(node, 'rollback');
    const root = lab.onDisk(node, '');
    await execa('bash', ['-ec', RESTORE, lab.onDisk(node, this.#store), root, ...this.#paths]);
  }
}
