import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { wallClock } from '../common/clock.js';
import type { EngineStatus } from '../engine/messages.js';
import { queryAttributes } from '../pacemaker/tools.js';
import { limits } from '../common/limits.js';
import type { AttributeKeeper } from './attribute-keeper.js';
import type { Phase } from './decide-monitor.js';
import { currentNvram } from './decide-nvram.js';
import { decideScore } from './decide-score.js';
import { decideShown, FrozenSince } from './decide-shown.js';
import { diskAttribute, formatDiskWord, parseDiskWord, type DiskWord, type DiskWords } from './disk-word.js';
import type { Launch } from './launch.js';
import type { Ledger } from './ledger.js';

export interface PublisherParts {
  readonly launch: Launch;
  readonly ledger: Ledger;
  readonly score: AttributeKeeper;
  readonly disk: AttributeKeeper;
  /** What a claim in the CIB is compared with. */
  readonly generation: AttributeKeeper;
  /** For people. */
  readonly shown: AttributeKeeper;
  readonly log: Logger;
}

/** What the cluster is told of this node, and what the other nodes have told. */
export class Publisher {
  readonly #parts: PublisherParts;
  readonly #frozen = new FrozenSince();
  #peerDisks: DiskWords;
  #trouble: string | null = null;
  #diskTrouble: string | null = null;

  constructor(parts: PublisherParts) {
    this.#parts = parts;
    this.#peerDisks = new Map(parts.launch.peers.map((node) => [node, undefined]));
  }

  /** What the other nodes' disks said when they were asked last. */
  get peerDisks(): DiskWords {
    return this.#peerDisks;
  }

  /** The same for people; null: that one has said nothing. */
  get peerDisksShown(): Readonly<Record<string, DiskWord | null>> {
    return Object.fromEntries([...this.#peerDisks].map(([node, disk]) => [node, disk ?? null]));
  }

  /** Since when the guest's outputs have waited, ms since 1970; null: they do not, or nobody saw them begin to. */
  get frozenSince(): number | null {
    return this.#frozen.since ?? null;
  }

  /**
   * Why this host may be about to fail. Of a node that has given its guest away nobody asks any more, and what was found there holds: two
   * hosts in trouble would else give it to each other for ever.
   */
  get hostTrouble(): string | null {
    return this.#trouble ?? this.#diskTrouble;
  }

  /** Why a replica here could not go on with the guest's disks; null: nothing says so. */
  noteDisks(trouble: string | null): void {
    if (trouble === this.#diskTrouble) return;
    this.#diskTrouble = trouble;
    if (trouble === null) this.#parts.log.info('the disks of the guest can be reached again');
    else this.#parts.log.error({ trouble }, 'if the guest had to go on here now, it could not');
  }

  noteHost(trouble: string | null): void {
    if (trouble === this.#trouble) return;
    this.#trouble = trouble;
    if (trouble === null) this.#parts.log.info('nothing says any more that this host may fail');
    else this.#parts.log.warn({ trouble }, 'this host may be about to fail: the guest is to move');
  }

  /** @returns whether the cluster answered: this node's own word is there if any can be heard. */
  async askPeerDisks(): Promise<boolean> {
    const { resource, node: me, peers } = this.#parts.launch;
    const words = await queryAttributes(diskAttribute(resource));
    this.#peerDisks = new Map(peers.map((node) => [node, parseDiskWord(words.get(node))]));
    return words.has(me);
  }

  /** Score, disk and face of an engine as it was seen last; `mayRun`: its guest, which is lost. Nothing before the disk is known. */
  publish(phase: Phase, engine: EngineStatus | undefined, mayRun = false): void {
    const { launch, ledger, score, disk, generation, shown } = this.#parts;
    const { durable } = ledger;
    if (!durable) return;
    const alive = phase === 'running' ? engine : undefined;
    if (alive) this.#frozen.see(alive.state, wallClock());
    const blank_disks = launch.copies === 'blank';
    const nvram = currentNvram(launch, durable);
    const wanted = decideScore({
      me: launch.node,
      engine: alive,
      durable,
      peer_disks: this.#peerDisks,
      disk_writable: ledger.writable,
      host_trouble: this.hostTrouble !== null,
      boot_elsewhere: launch.boot_elsewhere,
      blank_disks,
      nvram,
    });
    score.want(wanted === null ? null : String(wanted));
    const role = mayRun ? 'primary' : roleOf(alive);
    disk.want(formatDiskWord(durable, role, blank_disks, nvram));
    generation.want(alive && role !== 'secondary' ? String(alive.generation) : null);
    const lacks_disks = this.#diskTrouble !== null;
    const { since: frozen_since } = this.#frozen;
    shown.want(decideShown({ phase, engine: alive, sync: durable.sync, lacks_disks, frozen_since }));
  }

  /** Says again what is not heard any more, as after a restart of Pacemaker, which decides by it next. Does not take long. */
  async repeat(): Promise<void> {
    const repeated = this.#keepers.map(async (keeper) => {
      await keeper.verify();
      await keeper.settle(limits.tick_ms);
    });
    await Promise.race([Promise.all(repeated), sleep(limits.tick_ms)]);
  }

  /** Nothing of this node is said any more: what is on its disk may still change, and is said when the stop is over. */
  withdraw(): void {
    for (const keeper of this.#keepers) keeper.want(null);
  }

  /** Waits until that has arrived, but not for long. */
  async withdrawn(): Promise<void> {
    await Promise.all(this.#keepers.map((keeper) => keeper.settle(limits.cluster_tool_ms)));
  }

  get #keepers(): readonly AttributeKeeper[] {
    const { score, disk, generation, shown } = this.#parts;
    return [score, disk, generation, shown];
  }
}

/** What there is of the guest, as the other nodes are told. */
function roleOf(engine: EngineStatus | undefined): 'primary' | 'replica' | 'secondary' {
  switch (engine?.state) {
    case 'solo':
    case 'syncing':
    case 'protected':
    case 'frozen':
      return 'primary';
    case 'in-sync':
    case 'handed-over':
    case 'parked':
      return 'replica';
    default:
      return 'secondary';
  }
}
