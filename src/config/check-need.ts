// Checks the entries of `promotion-needs.ts` on this host.
import { once } from 'node:events';
import { createServer } from 'node:net';
import { monotonic } from '../common/clock.js';
import { messageOf, systemCodeOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { Problem } from '../common/reason-code.js';
import type { RbdSource } from '../domain/disk-source.js';
import { listeningPorts } from '../host/listening-ports.js';
import { isLocalFileSystem, mountContaining } from '../host/mounts.js';
import { isReachable, stampOf } from '../host/reachable.js';
import { describeDenial, mayBreakLock } from './ceph-capability.js';
import { DiskCheck } from './check-disk.js';
import type { Need } from './promotion-needs.js';

export interface UnmetNeed extends Problem {
  /** A promotion would fail. Otherwise the guest would resume with its disks and its connections. */
  readonly is_fatal: boolean;
  /** The file of a disk is missing or replaced. */
  readonly is_lost?: true;
  /** The image of a disk is marked corrupt. */
  readonly is_corrupt?: true;
}

/** Whether a promotion can fail for lack of this. */
export function isEssential({ kind }: Need): boolean {
  return kind !== 'display' && kind !== 'socket-directory';
}

export class NeedChecker {
  readonly #disks = new Map<string, DiskCheck>();
  /** By the name of the need: until when a passed check of the Ceph user holds. */
  readonly #permittedUntil = new Map<string, number>();

  /** See {@link DiskCheck.forgetFile}. */
  forgetFiles(): void {
    for (const disk of this.#disks.values()) disk.forgetFile();
  }

  /**
   * Returns undefined if the need is met. Never throws, but waits for as long as the storage hangs.
   * @param runs_guest the guest runs on this host
   */
  async check(need: Need, runs_guest = false): Promise<UnmetNeed | undefined> {
    if (need.kind === 'lock-break')
      return runs_guest ? undefined : await this.#checkLockBreak(need.name, need.source);
    const why = await this.#whyUnmet(need, runs_guest).catch(
      (error: unknown) => `cannot be checked on this host: ${messageOf(error)}`,
    );
    if (why === undefined) return undefined;
    const is_fatal = isEssential(need) && !(need.kind === 'medium' && (await staysReadable(need.path)));
    const { isLost: is_lost, isCorrupt: is_corrupt } = this.#disks.get(need.name) ?? {};
    return {
      is_fatal,
      reason: `${need.name} ${why}`,
      ...(is_lost && { is_lost }),
      ...(is_corrupt && { is_corrupt }),
    };
  }

  async #checkLockBreak(name: string, source: RbdSource): Promise<UnmetNeed | undefined> {
    if (monotonic() < (this.#permittedUntil.get(name) ?? 0)) return undefined;
    try {
      if (await mayBreakLock(source)) {
        this.#permittedUntil.set(name, monotonic() + limits.ceph_recheck_ms);
        return undefined;
      }
    } catch (error) {
      // The check of the disk reports a cluster that does not answer.
      return { is_fatal: false, reason: `${name} cannot be checked on this host: ${messageOf(error)}` };
    }
    const reason = describeDenial(name, source);
    return { is_fatal: true, reason, cause: { code: 'ceph-blocklist' } };
  }

  async #whyUnmet(
    need: Exclude<Need, { kind: 'lock-break' }>,
    runs_guest: boolean,
  ): Promise<string | undefined> {
    switch (need.kind) {
      case 'disk': {
        const check = this.#disks.get(need.name) ?? new DiskCheck();
        this.#disks.set(need.name, check);
        return await check.run(need.disk, runs_guest);
      }
      case 'medium': {
        const stamp = await stampOf(need.path, 'readable');
        const isThere = stamp && (await isReachable(need.path, stamp));
        return isThere ? undefined : 'cannot be read on this host: restore it, or eject it with kemari media';
      }
      case 'program':
        return (await stampOf(need.path, 'executable'))
          ? undefined
          : 'cannot be run on this host: install it';
      case 'socket-directory':
        return (await stampOf(need.path, 'writable'))
          ? undefined
          : `cannot be created on this host: create the directory ${need.path}`;
      case 'display':
        return await whyCannotListen(need.address, need.port);
    }
  }
}

/** QEMU can still read a local file that was deleted after it opened the file. */
async function staysReadable(path: string): Promise<boolean> {
  if (path.startsWith('/dev/')) return false;
  return await mountContaining(path).then(
    ({ fstype }) => isLocalFileSystem(fstype),
    () => false,
  );
}

/** Binds another port, because a promotion may need this one at the same moment. */
async function whyCannotListen(address: string, port: number | null): Promise<string | undefined> {
  const server = createServer().listen(0, address);
  try {
    await once(server, 'listening');
  } catch (error) {
    return `cannot listen on ${address} on this host (${systemCodeOf(error) ?? messageOf(error)}): add that address`;
  }
  server.close();
  const isTaken = port !== null && (await listeningPorts(address)).includes(port);
  return isTaken ? `cannot listen on this host: stop the program that uses TCP port ${port}` : undefined;
}
