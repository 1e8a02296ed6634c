import { access, readFile, rm } from 'node:fs/promises';
import { readFileSync } from 'node:fs';
import * as v from 'valibot';
import { mkdirDurably } from '../common/durable-file.js';
import { AgentError, messageOf, quote, systemCodeOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { ResourcePaths } from '../common/paths.js';
import type { DiskReplicaState } from '../config/replicated-disks.js';
import { writeWithReserve } from './reserved-file.js';

/**
 * The guest's history as this node persists it. Scores, promotion and running unprotected depend on it.
 *
 *   none ── promote ──► solo ──► protected ──► (solo | outdated | clean)
 *
 * sync: none       never had the guest
 *       unknown    state.json was missing, but the replicated disks have data, which may be the newest
 *       protected  this generation had a complete or partial replica, so the peer may have resumed the guest
 *       solo       this node ran the guest without a replica
 *       outdated   the other node has, or may have, a newer guest
 *       clean      the guest stopped cleanly on this node, and no newer state exists
 */
export const durableState = v.strictObject({
  /** 3 while `journal` is set, so that a release that would ignore the journal does not start. */
  version: v.picklist([2, 3]),
  vm_uuid: v.pipe(v.string(), v.uuid()),
  generation: v.pipe(v.number(), v.integer(), v.minValue(0)),
  owner: v.nullable(v.string()),
  role: v.picklist(['primary', 'secondary']),
  sync: v.picklist(['none', 'unknown', 'protected', 'solo', 'outdated', 'clean']),
  boot_id: v.string(),
  /** This node has promised never to promote a replica of this or an earlier generation. */
  outdated_through: v.pipe(v.number(), v.integer(), v.minValue(0)),
  /** The shared disks lack the writes in the failover journal. This is the generation of the old primary. */
  journal: v.optional(v.pipe(v.number(), v.integer(), v.minValue(0))),
});
export type DurableState = v.InferOutput<typeof durableState>;
export type ReplicationState = DurableState['sync'];

function bootId(): string {
  try {
    return readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim();
  } catch {
    return 'unknown';
  }
}

/** The state of a node without state.json. Its replicated disks may still have data. */
export function initialState(vmUuid: string, copies: DiskReplicaState = 'none'): DurableState {
  return {
    version: 2,
    vm_uuid: vmUuid,
    generation: 0,
    owner: null,
    role: 'secondary',
    sync: copies === 'written' ? 'unknown' : 'none',
    boot_id: bootId(),
    outdated_through: 0,
  };
}

export function sameState(one: DurableState, other: DurableState): boolean {
  return (
    one.vm_uuid === other.vm_uuid &&
    one.generation === other.generation &&
    one.owner === other.owner &&
    one.role === other.role &&
    one.sync === other.sync &&
    one.boot_id === other.boot_id &&
    one.outdated_through === other.outdated_through &&
    one.journal === other.journal
  );
}

/** state.json of one resource. Only one process writes it: the supervisor, or `stop` when there is none. */
export class DurableStore {
  readonly #paths: ResourcePaths;

  constructor(paths: ResourcePaths) {
    this.#paths = paths;
  }

  /**
   * @returns undefined if the file does not exist
   * @throws AgentError state-unusable: the file is unreadable or invalid
   */
  async load(): Promise<DurableState | undefined> {
    const path = this.#paths.state;
    let content: string;
    try {
      content = await readFile(path, 'utf8');
    } catch (error) {
      if (systemCodeOf(error) === 'ENOENT') return undefined;
      throw new AgentError(
        'state-unusable',
        `${path} cannot be read: check the disk and the permissions (${messageOf(error)})`,
        {
          cause: error,
        },
      );
    }
    let json: unknown;
    try {
      json = JSON.parse(content.slice(0, limits.record_bytes));
    } catch (error) {
      throw new AgentError('state-unusable', corrupt(path, 'it is not JSON'), { cause: error });
    }
    const version = typeof json === 'object' && json !== null && 'version' in json ? json.version : undefined;
    if (typeof version === 'number' && version > 3) {
      throw new AgentError(
        'state-unusable',
        `${path} has unsupported version ${version}: install the newer kemari on this node again`,
      );
    }
    // Version 1 has no `outdated_through`.
    const known = version === 1 ? { ...(json as object), version: 2, outdated_through: 0 } : json;
    const parsed = v.safeParse(durableState, known);
    if (!parsed.success) {
      const key = quote(v.getDotPath(parsed.issues[0]) ?? 'the whole file');
      const why = quote(parsed.issues[0].message);
      throw new AgentError('state-unusable', corrupt(path, `key "${key}": ${why}`));
    }
    return await this.withoutMergedJournal(parsed.output);
  }

  /** The engine deletes the journal when it has merged it. So does an operator who gives its writes up. */
  async withoutMergedJournal(state: DurableState): Promise<DurableState> {
    const isGone = () =>
      access(this.#paths.journal).then(
        () => false,
        (error: unknown) => systemCodeOf(error) === 'ENOENT',
      );
    return state.journal !== undefined && (await isGone()) ? { ...state, journal: undefined } : state;
  }

  /** Frees the space of a journal to which state.json no longer refers. Never throws. */
  async removeJournal(): Promise<void> {
    await rm(this.#paths.journal, { force: true }).catch(() => undefined);
  }

  /**
   * Loads and rewrites the state, which proves that the directory is writable before the engine starts.
   * @throws AgentError state-unusable
   */
  async open(vmUuid: string, copies: DiskReplicaState = 'none'): Promise<DurableState> {
    const found = await this.load();
    if (found && found.vm_uuid !== vmUuid) {
      throw new AgentError(
        'state-unusable',
        `state.json belongs to VM ${found.vm_uuid}: restore that UUID, or remove the file if that VM was deleted (${this.#paths.state}; configured UUID: ${vmUuid})`,
      );
    }
    const initial = initialState(vmUuid, copies);
    if (!found) return await this.write(initial);
    if (found.journal === undefined) await this.removeJournal();
    // The operator may have wiped disks of unknown age since the last start.
    const sync = found.sync === 'unknown' ? initial.sync : found.sync;
    return await this.write({ ...found, role: 'secondary', sync });
  }

  /** @throws AgentError state-unusable: the file system is full, read-only or missing. The old state remains. */
  async write(state: DurableState): Promise<DurableState> {
    const next: DurableState = { ...state, version: state.journal === undefined ? 2 : 3, boot_id: bootId() };
    try {
      await mkdirDurably(this.#paths.state_dir, 0o700);
      await writeWithReserve(this.#paths.state, `${JSON.stringify(next, null, 2)}\n`, 0o600);
    } catch (error) {
      throw new AgentError(
        'state-unusable',
        `${this.#paths.state} cannot be written (${systemCodeOf(error) ?? 'error'}): free space or repair the file system (${messageOf(error)})`,
        { cause: error },
      );
    }
    return next;
  }
}

function corrupt(path: string, why: string): string {
  return `${path} is damaged: see "Damaged state.json" in docs/troubleshooting.md (${why})`;
}
