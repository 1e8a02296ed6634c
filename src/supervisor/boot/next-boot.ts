// Finds out, while the guest runs, whether it would boot again after a restart of the whole cluster.
//
// The findings are hazards. They change no score and no monitor result, because the running guest does not depend on them.
import { basename } from 'node:path';
import { messageOf } from '../../common/error.js';
import { fileVersion, KeptResult } from '../../common/kept-result.js';
import { limits } from '../../common/limits.js';
import type { Problem } from '../../common/reason-code.js';
import { decideColdEligibility } from '../../fencing/promotion/cold-start.js';
import type { NodeEvidence } from '../../fencing/promotion/evidence.js';
import type { NodeState } from '../../state/attribute.js';
import { BITMAP_SUFFIX, readCopies, type DiskCopy } from '../../state/disk-copies.js';
import { DurableStore } from '../../state/durable-state.js';
import { readSpec } from '../../state/launch.js';
import type { SupervisorParts } from '../cluster/parts.js';
import { StartCheck } from './start-check.js';
import type { VotingWatch } from './voting-watch.js';

/** Applies the rules of a cold boot to the states that the nodes would report after a restart. Pure. */
export function peerHazard(
  evidence: Pick<NodeEvidence, 'me' | 'durable' | 'peer_disks' | 'boot_elsewhere'>,
  resource: string,
): Problem | undefined {
  const restarted = (state: NodeState | undefined): NodeState | undefined =>
    state && state.role !== 'stopped' ? { ...state, role: 'secondary' } : state;
  const peer_disks = new Map([...evidence.peer_disks].map(([node, state]) => [node, restarted(state)]));
  const engine = { role: 'secondary', state: 'empty' } as const;
  const eligibility = decideColdEligibility({ ...evidence, peer_disks, engine }, resource);
  if (eligibility.kind === 'cold') return undefined;
  const [silent] = [...peer_disks].find(([, state]) => !state) ?? [];
  if (silent === undefined) return { reason: `the next boot would be refused: ${eligibility.reason}` };
  return {
    reason: `the next boot would wait for ${silent}, which has not reported its state`,
    cause: { code: 'peer-unreported', node: silent },
  };
}

export class NextBoot {
  readonly #parts: SupervisorParts;
  readonly #voting: VotingWatch;
  readonly #start: StartCheck;
  readonly #copies = new KeptResult<DiskCopy[]>((copies) => copies.every(({ state }) => state !== 'damaged'));

  constructor(parts: SupervisorParts, voting: VotingWatch) {
    this.#parts = parts;
    this.#voting = voting;
    this.#start = new StartCheck(parts.paths);
  }

  /** Each finding is published by itself, because any of the checks can wait for storage that hangs. */
  async check(): Promise<void> {
    const { store, log } = this.#parts;
    const run = async (name: 'start' | 'records' | 'peers', finding: Promise<Problem | undefined>) => {
      try {
        const found = await finding;
        store.update({ next_boot: { ...store.model.next_boot, [name]: found } });
      } catch (error) {
        log.debug({ check: name, error: messageOf(error) }, 'failed to check the next boot; retrying');
      }
    };
    await Promise.all([
      run('start', this.#checkStart()),
      run('records', this.#checkRecords()),
      run('peers', this.#checkPeers()),
    ]);
  }

  async #checkStart(): Promise<Problem | undefined> {
    const { launch, store } = this.#parts;
    const problem = (why: string): Problem => ({
      reason: `${launch.resource} could not start on ${launch.node} again: ${why}`,
      cause: { code: 'need-missing' },
    });
    const hung = setTimeout(() => {
      const start = problem('its files do not answer: check their storage');
      store.update({ next_boot: { ...store.model.next_boot, start } });
    }, limits.next_boot_answer_ms).unref();
    const obstacle = await this.#start.obstacle().finally(() => {
      clearTimeout(hung);
    });
    return obstacle === undefined ? undefined : problem(obstacle);
  }

  /** Writes a lost state.json again. The engine keeps a dirty bitmap open, so it cannot replace a lost one. */
  async #checkRecords(): Promise<Problem | undefined> {
    const { launch, paths, engine_executable, stateStore, log } = this.#parts;
    const stored = await new DurableStore(paths).load().catch(() => undefined);
    if (stored?.vm_uuid !== launch.vm_uuid) {
      log.warn('state.json is missing or damaged; writing it again');
      await stateStore.probe();
    }
    const bitmaps = (await readSpec(paths)).machine.disks.flatMap(({ marks }) => marks ?? []);
    const versions = JSON.stringify(await Promise.all(bitmaps.map(fileVersion)));
    const copies = await this.#copies.get(versions, () => readCopies(paths, engine_executable));
    const intact = copies.filter(({ state }) => state !== 'damaged').map(({ name }) => name);
    for (const marks of bitmaps) {
      if (intact.includes(basename(marks, BITMAP_SUFFIX))) continue;
      return {
        reason: `the dirty bitmap ${marks} on ${launch.node} is missing or damaged, so the next start would not recognize the disk`,
        cause: { code: 'bitmap-lost' },
      };
    }
    return undefined;
  }

  /** The primary reports for the pair. With two nodes, the only peer has the replica. */
  async #checkPeers(): Promise<Problem | undefined> {
    const { launch, cluster, stateStore, store } = this.#parts;
    if (launch.peers.length < 2) return undefined;
    const published = await cluster.attribute('node_state');
    // This node's own attribute proves that the query worked.
    if (!published.has(launch.node)) return store.model.next_boot?.peers;
    const peer_disks = await this.#voting.peersIn(published);
    if (store.model.observation?.engine?.state !== 'protected') return undefined;
    const { node: me, boot_elsewhere } = launch;
    return peerHazard({ me, durable: stateStore.known(), peer_disks, boot_elsewhere }, launch.resource);
  }
}
