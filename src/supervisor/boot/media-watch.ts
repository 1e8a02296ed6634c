// Keeps a missing CD-ROM image from costing the guest its replica.
//
// The guest and its replica must have the same medium. Each instance publishes the images that it lacks. An unprotected
// primary empties a drive whose image no other instance has. The next cold boot uses the image again if it has returned.
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { bootDriveName } from '../../config/boot-medium.js';
import { withEngine } from '../../engine/client.js';
import { stampOf } from '../../host/reachable.js';
import { parseNodeState, type NodeState } from '../../state/attribute.js';
import { readChangedMedia } from '../../state/changed-media.js';
import { readSpec } from '../../state/launch.js';
import { parseMediaReports, type DriveReport } from '../../state/media-attribute.js';
import type { SupervisorParts } from '../cluster/parts.js';

/**
 * The loaded drives of the primary whose image all other instances lack. Pure.
 * @param peers the drives of each other instance, or undefined if it has not reported them
 */
export function drivesToEmpty(
  own: readonly DriveReport[],
  peers: readonly (readonly DriveReport[] | undefined)[],
): DriveReport[] {
  const isLacking = (
    { name, medium, is_changed }: DriveReport,
    drives: readonly DriveReport[] = [],
  ): boolean =>
    // The path in the domain XML may differ between the nodes.
    drives.some(
      (one) => one.name === name && (is_changed ? one.missing === medium : one.missing !== undefined),
    );
  return own.filter(
    (drive) => drive.medium !== null && peers.length > 0 && peers.every((drives) => isLacking(drive, drives)),
  );
}

export class MediaWatch {
  readonly #parts: SupervisorParts;
  /** The last failure, which is logged once. */
  #failure: string | undefined;

  constructor(parts: SupervisorParts) {
    this.#parts = parts;
  }

  /** Waits for as long as the storage of an image hangs. */
  async check(): Promise<void> {
    const { paths, store, cluster } = this.#parts;
    const { state, drives = [] } = store.model.observation?.engine ?? {};
    const isUnpaired = state === 'empty' || state === 'solo';
    const published = parseMediaReports(isUnpaired ? await cluster.attribute('media') : new Map());
    const instances = isUnpaired ? await this.#otherInstances() : new Map<string, never>();
    const [guestNode = ''] = [...instances].find(([, role]) => role === 'primary') ?? [];
    const { machine } = await readSpec(paths);
    const record = await readChangedMedia(paths);
    const own: DriveReport[] = [];
    for (const { name, medium } of drives.filter((drive) => drive.kind === 'cdrom')) {
      const configured = machine.cdroms?.find((drive) => drive.name === name)?.medium ?? null;
      const entry = record[name]?.replaces === (configured ?? '') ? record[name] : undefined;
      const local = { name, medium, is_changed: entry !== undefined };
      // A new replica gets the medium of the running guest.
      const leader = published.get(guestNode)?.find((drive) => drive.name === name);
      const changed = leader ? leader.medium : (medium ?? entry?.medium ?? null);
      const wanted = (leader ?? local).is_changed ? changed : configured;
      const isMissing = wanted !== null && !(await stampOf(wanted, 'readable'));
      own.push({ ...local, ...(isMissing && { missing: wanted }) });
    }
    store.update({ media: JSON.stringify(own) });
    if (state !== 'solo' || store.model.protect === false) return;
    const peers = [...instances.keys()].map((node) => published.get(node));
    for (const drive of drivesToEmpty(own, peers))
      if (drive.name !== bootDriveName(machine)) await this.#empty(drive, [...instances.keys()]);
  }

  /** The role of each other node that runs an instance. */
  async #otherInstances(): Promise<ReadonlyMap<string, NodeState['role']>> {
    const { launch, cluster } = this.#parts;
    const states = await cluster.attribute('node_state', limits.shared_answer_ms);
    const roles = [...states].map(([node, text]) => [node, parseNodeState(text)?.role ?? 'stopped'] as const);
    return new Map(roles.filter(([node, role]) => node !== launch.node && role !== 'stopped'));
  }

  async #empty({ name, medium }: DriveReport, nodes: readonly string[]): Promise<void> {
    const { paths, log } = this.#parts;
    const facts = { drive: name, image: medium, nodes };
    try {
      await withEngine(paths.engine_socket, (engine) => engine.withdrawMedium(name));
      this.#failure = undefined;
      log.warn(facts, 'emptied a CD-ROM drive, because no other node has its image for a replica');
    } catch (error) {
      if (this.#failure !== messageOf(error))
        log.warn({ ...facts, error: messageOf(error) }, 'failed to empty a CD-ROM drive; retrying');
      this.#failure = messageOf(error);
    }
  }
}
