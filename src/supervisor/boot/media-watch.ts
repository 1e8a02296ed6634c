// Keeps a missing CD-ROM image from costing the guest its replica.
//
// The guest and its replica must have the same medium. Each instance publishes the images that it lacks. An unprotected
// primary empties a drive whose image no other instance has. The next cold boot uses the image again if it has returned.
// A missing image that the guest may have booted from is a hazard instead.
import { monotonic } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { Problem } from '../../common/reason-code.js';
import { skipRepeats } from '../../common/skip-repeats.js';
import { leadingDrive } from '../../config/boot-medium.js';
import { withEngine } from '../../engine/client.js';
import { stampOf } from '../../host/reachable.js';
import { parseNodeState, type NodeState } from '../../state/attribute.js';
import { readChangedMedia } from '../../state/changed-media.js';
import { readSpec } from '../../state/launch.js';
import type { DriveReport } from '../../state/media-attribute.js';
import type { SupervisorParts } from '../cluster/parts.js';
import { mediaAttribute } from './attributes.js';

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
  /** Receives the failures of each check. */
  readonly #logFailures = skipRepeats((error) => {
    if (error !== '') this.#parts.log.warn({ error }, 'failed to empty a CD-ROM drive; retrying');
  });
  /** Since when all other instances have lacked the image of each drive. */
  #lackingSince: ReadonlyMap<string, number> = new Map();

  constructor(parts: SupervisorParts) {
    this.#parts = parts;
  }

  /** Waits for as long as the storage of an image hangs. */
  async check(): Promise<void> {
    const { paths, store, cluster } = this.#parts;
    const { state, drives = [] } = store.model.observation?.engine ?? {};
    const isUnpaired = state === 'empty' || state === 'solo';
    const published = mediaAttribute.parse(isUnpaired ? await cluster.attribute('media') : new Map());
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
    const loaded = own.filter(({ medium }) => medium !== null).map(({ name }) => name);
    const leading = own.find(({ name }) => name === leadingDrive(machine, loaded));
    const next_boot = { ...store.model.next_boot, medium: this.#bootHazard(leading) };
    store.update({ media: JSON.stringify(own), next_boot });
    const mayEmpty = state === 'solo' && store.model.protect !== false;
    const peers = [...instances.keys()].map((node) => published.get(node));
    const lacking = mayEmpty ? drivesToEmpty(own, peers).filter((drive) => drive !== leading) : [];
    const failures: string[] = [];
    for (const drive of this.#withoutRecentLosses(lacking))
      await this.#empty(drive, [...instances.keys()]).catch((error: unknown) => {
        failures.push(`${drive.name}: ${messageOf(error)}`);
      });
    this.#logFailures(failures.join('; '));
  }

  #bootHazard(drive: DriveReport | undefined): Problem | undefined {
    if (drive?.missing === undefined) return undefined;
    const { node, resource } = this.#parts.launch;
    return {
      reason: `the guest boots from ${drive.name}, and ${drive.missing} is missing on ${node}: copy it there; or, if the guest does not need it, run on the primary: kemari media ${resource} ${drive.name} --eject`,
      cause: { code: 'need-missing' },
    };
  }

  /** A node that has just started may still mount the image's storage. An image that this node lacks too is gone. */
  #withoutRecentLosses(lacking: readonly DriveReport[]): DriveReport[] {
    const now = monotonic();
    const since = new Map(lacking.map(({ name }) => [name, this.#lackingSince.get(name) ?? now]));
    this.#lackingSince = since;
    return lacking.filter(
      ({ name, missing }) => missing !== undefined || now - (since.get(name) ?? now) >= limits.media_grace_ms,
    );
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
    await withEngine(paths.engine_socket, (engine) => engine.withdrawMedium(name));
    log.warn(facts, 'emptied a CD-ROM drive, because no other node has its image for a replica');
  }
}
