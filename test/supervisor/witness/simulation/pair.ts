import { vi } from 'vitest';
import { random } from '../../../fixtures/mutate.js';
import { Cluster } from './cluster.js';
import { Host, mockHosts, type Disk } from './host.js';
import { after, peerOf, startClock, type NodeName } from './process.js';
import { Witness } from './witness.js';

export const TWO_COPIES = 'both nodes have continued the guest';
export const TWO_WRITERS = 'both nodes can write to the shared disk';
const WRONG_FENCING = 'a node has requested the fencing of a member, or without quorum';
const [STEP_MS, FENCING_MS, WAIT_MS] = [100, 5000, 15_000];

/** A protected guest on n1 with its replica on n2. Each wait throws if an invariant has been violated. */
export class Pair {
  readonly n1: Host;
  readonly n2: Host;
  readonly cluster: Cluster;
  readonly witness: Witness;
  readonly random: (below: number) => number;
  /** The supervisors' log lines and the faults. */
  readonly history: string[] = [];
  has_sync_link = true;
  #isFencing = false;
  #now_ms = 0;
  #silence_ms = 0;
  #violation: string | undefined;

  constructor(seed: number, disk: Disk, has_sbd = false) {
    startClock();
    this.random = random(seed);
    this.cluster = new Cluster(this.random);
    this.witness = new Witness(this.random, has_sbd);
    this.n1 = new Host('n1', disk, this.note.bind(this));
    this.n2 = new Host('n2', disk, this.note.bind(this));
    mockHosts(this, disk);
    const engines = [this.n1.engine, this.n2.engine];
    for (const engine of engines)
      engine.on('change', () => {
        // A node that is off counts too, because the other copy would roll its output back.
        if (engines.every((one) => one.hasContinued)) this.#violation ??= TWO_COPIES;
        if (disk !== 'replicated' && engines.every((one) => one.is_alive && one.writes_disks))
          this.#violation ??= TWO_WRITERS;
      });
    for (const host of [this.n1, this.n2]) after(this.random(300), host.restartSupervisor.bind(host));
  }

  note(line: string): void {
    this.history.push(`${this.#now_ms} ms: ${line.trim()}`);
    // The supervisor survives a programming error in a job, which would hide an incomplete mock.
    if (line.includes('a periodic job failed')) this.#violation ??= line;
  }

  /** Cuts the node off from Corosync. Its peer gets the quorum and fences it, whichever node has the grant. */
  outvote(node: NodeName): void {
    const { cluster } = this;
    if (cluster.phase !== 'whole') return;
    [cluster.phase, cluster.survivor] = ['cut', peerOf(node)];
    after(500 + this.random(1000), () => (cluster.phase = 'split'));
    if (!cluster.is_busy) this.#fence();
  }

  #fence(): void {
    if (this.#isFencing) return;
    this.#isFencing = true;
    const node = peerOf(this.cluster.survivor);
    after(FENCING_MS, () => {
      this.note(`${node} is fenced`);
      this[node].powerOff();
      this.cluster.phase = 'fenced';
    });
  }

  /** Only the supervisors act while Pacemaker is busy. */
  #runPacemaker(): void {
    const { is_busy, isSplit, survivor, fencing_requests } = this.cluster;
    if ([...fencing_requests].some((node) => !isSplit || node !== survivor))
      this.#violation ??= WRONG_FENCING;
    if (isSplit && (!is_busy || fencing_requests.size > 0)) this.#fence();
    if (isSplit && !is_busy && survivor === 'n2') this.n2.promote();
  }

  /** Cuts the node's sync link and its path to the witness. */
  disconnect(node: NodeName): void {
    this.has_sync_link = false;
    this.witness.unreachable.add(node);
  }

  isolate(node: NodeName): void {
    this.disconnect(node);
    this.outvote(node);
  }

  powerOff(node: NodeName): void {
    this[node].powerOff();
    this.outvote(node);
  }

  async wait(duration_ms: number): Promise<void> {
    const engines = [this.n1.engine, this.n2.engine];
    for (const end = this.#now_ms + duration_ms; this.#now_ms < end; this.#now_ms += STEP_MS) {
      const isHeard = this.has_sync_link && engines.every((one) => one.canReplicate);
      this.#silence_ms = isHeard ? 0 : this.#silence_ms + STEP_MS;
      for (const engine of engines) engine.hear(this.#silence_ms);
      this.#runPacemaker();
      await vi.advanceTimersByTimeAsync(STEP_MS);
      if (this.#violation !== undefined) throw new Error(this.#violation);
    }
  }

  /** Waits until a pending fencing has ended and the survivor has had time to act. */
  settle(): Promise<void> {
    return this.wait(FENCING_MS + (this.cluster.is_busy ? 5000 : 2000));
  }

  armed(): Promise<void> {
    return this.until('the arming', () => [this.n1, this.n2].every((one) => one.arming?.stage === 'armed'));
  }

  continued(node: NodeName): Promise<void> {
    return this.until(`the guest on ${node}`, () => this[node].engine.hasContinued);
  }

  async until(what: string, isDone: () => boolean): Promise<void> {
    const end = this.#now_ms + WAIT_MS;
    while (!isDone()) {
      if (this.#now_ms >= end) throw new Error(`timed out waiting for ${what}`);
      await this.wait(STEP_MS);
    }
  }
}
