// Checks that a promotion could open a disk. Changes nothing, because the peer or the engine may be writing to the disk.
import { monotonic } from '../common/clock.js';
import { limits } from '../common/limits.js';
import { isEncrypted, isRaw, nameOfSource, secretFilesOf, type BaseImage } from '../domain/disk-source.js';
import { readHeaders, whyUnopenable, whyUnwritable } from '../host/images.js';
import { isReachable, isReadOnlyDevice, stampOf, type FileStamp } from '../host/reachable.js';
import { containerOf, locationOf } from './disk-location.js';
import type { MachineSpec } from './machine-spec.js';

type Disk = MachineSpec['disks'][number];

/** Whether the server of a shared disk can let the primary write, but not this host. Both nodes are the same Ceph user. */
function hasAccessByHost({ source, read_only, marks }: Disk): boolean {
  return !read_only && marks === null && (source.kind === 'nbd' || source.kind === 'iscsi');
}

/** The repeated check of one disk. */
export class DiskCheck {
  /** The disk's file at the first check. The engine refuses a replica in another file, and a disk that has shrunk. */
  #first: FileStamp | undefined;
  /** A key derivation takes seconds, so its result holds while the secrets and the key slots are the same. */
  #unlocked:
    { readonly inputs: string; readonly why: string | undefined; readonly until: number } | undefined;

  #isLost = false;
  #isCorrupt = false;

  /** Accepts the file that the next check finds. Call this when the engine opens the disk for a new replica. */
  forgetFile(): void {
    this.#first = undefined;
  }

  /** Whether the last check found the disk's own file missing or replaced. */
  get isLost(): boolean {
    return this.#isLost;
  }

  /** Whether the last check found that QEMU has marked the disk's own image corrupt. */
  get isCorrupt(): boolean {
    return this.#isCorrupt;
  }

  /**
   * Returns why the disk cannot be opened, as the rest of a sentence that begins with its name.
   * @param is_open the guest uses the disk on this host
   */
  async run(disk: Disk, is_open = false): Promise<string | undefined> {
    this.#isLost = false;
    this.#isCorrupt = false;
    const inputs: unknown[] = [];
    for (const path of new Set(secretFilesOf(disk))) {
      const stamp = await stampOf(path, 'readable');
      if (!stamp?.bytes) return `needs the secret ${path}, which is missing or empty on this host`;
      inputs.push(stamp);
    }
    const images: readonly BaseImage[] = [disk, ...(disk.backing ?? [])];
    for (const image of images) {
      const { source, format, encryption, ends_chain } = image;
      const unreachable = `cannot be reached on this host: ${nameOfSource(source)}`;
      if (source.kind === 'local') {
        const isOwn = image === disk;
        const access = isOwn && !disk.read_only ? 'writable' : 'readable';
        const stamp = await stampOf(source.path, access);
        if (isOwn) this.#isLost = !stamp || this.#isReplaced(disk, stamp, is_open);
        if (!stamp) return `${unreachable} is missing or not ${access}`;
        const isReplica = isOwn && disk.marks !== null;
        if ((stamp.is_device || !isReplica) && !(await isReachable(source.path, stamp)))
          return `${unreachable} does not answer`;
        if (access === 'writable' && stamp.is_device && (await isReadOnlyDevice(source.path)))
          return `is read-only on this host: make the device ${source.path} writable`;
        if (this.#isLost)
          return `was replaced or truncated on this host: put the original ${source.path} back`;
      }
      if (isRaw(image)) continue;
      const followsHeader = image === images.at(-1) && format === 'qcow2' && ends_chain !== true;
      const headers = await readHeaders(locationOf({ source, format, encryption }), followsHeader);
      if ('why' in headers) return `${unreachable}: ${headers.why}`;
      this.#isCorrupt = headers.is_corrupt && image === disk && !disk.read_only;
      if (this.#isCorrupt)
        return `is marked corrupt (${nameOfSource(source)}): see "Corrupt images" in docs/reference/disks.md`;
      inputs.push(headers.details);
    }
    const refusal = !is_open && hasAccessByHost(disk) ? await whyUnwritable(containerOf(disk)) : undefined;
    if (refusal !== undefined)
      return `cannot be opened for writing (${refusal}): give this host write access on the server`;
    return isEncrypted(disk) ? await this.#unlock(disk, JSON.stringify(inputs)) : undefined;
  }

  #isReplaced(disk: Disk, stamp: FileStamp, is_open: boolean): boolean {
    if (stamp.is_device) return false;
    const first = (this.#first ??= stamp);
    const isBound = is_open || disk.marks !== null;
    return (isBound && stamp.inode !== first.inode) || (isRaw(disk) && stamp.bytes < first.bytes);
  }

  async #unlock(disk: Disk, inputs: string): Promise<string | undefined> {
    if (this.#unlocked?.inputs !== inputs || monotonic() >= this.#unlocked.until) {
      const why = await whyUnopenable(locationOf(disk));
      const until = why === undefined ? Infinity : monotonic() + limits.unlock_retry_ms;
      this.#unlocked = { inputs, why, until };
    }
    const { why } = this.#unlocked;
    return why && `cannot be unlocked on this host (${why}): copy the primary's secret files here`;
  }
}
