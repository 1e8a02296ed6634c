// `kemari await-replicas`: systemd runs it before it stops Pacemaker, which would shut down a guest that has no replica.
// A demote is too late for this wait, because Pacemaker starts no instance on another node during an action.
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../common/clock.js';
import { messageOf, quote } from '../common/error.js';
import { limits } from '../common/limits.js';
import { pathsOf, type Environment } from '../common/paths.js';
import { printable } from '../common/printable.js';
import { writeAll } from '../common/write-all.js';
import { withEngine } from '../engine/client.js';
import { runsGuest, type EngineState } from '../engine/messages.js';
import { localResources } from '../monitoring/local-instance.js';
import { maintenanceLease } from '../pacemaker/node-maintenance.js';
import { simulate, type Simulation } from '../pacemaker/simulate.js';
import { readLaunch } from '../state/launch.js';
import { askSupervisor } from '../supervisor/client/client.js';

const WAIT_VARIABLE = 'KEMARI_REPLICA_WAIT';

/**
 * `peer`: a node can take a replica. `rejoin`: no node can, but Pacemaker may be restarting on one.
 * `postponed`: the guest has put this node in maintenance, so Pacemaker would exit without stopping anything.
 */
type Wait = 'peer' | 'rejoin' | 'postponed' | undefined;

export interface LocalGuest {
  readonly resource: string;
  readonly node: string;
  readonly state: EngineState;
  /** The other end of the sync link. */
  readonly peer: string | null;
}

/** Pure. */
export function decideWait({ resource, node, state, peer }: LocalGuest, next: Simulation): Wait {
  const { nodes, vms } = next.outcome;
  // Pacemaker leaves an unmanaged guest running, and shuts a disabled one down in any case.
  const isWanted = vms.some(({ id, managed, disabled }) => id === resource && managed && !disabled);
  const managing = nodes.filter(({ maintenance }) => !maintenance);
  if (!isWanted || !managing.some(({ name }) => name === node)) return undefined;
  const others = managing.filter(({ name }) => name !== node);
  const takers = others.filter(({ name }) => next.nodesOf(resource).includes(name));
  if (state === 'protected' && takers.some(({ name }) => name === peer)) return undefined;
  if (takers.length > 0) return 'peer';
  return others.some(({ pending, shutdown }) => pending || shutdown) ? 'rejoin' : undefined;
}

export async function awaitReplicas(env: Environment): Promise<number> {
  // systemd also runs a stop command after Pacemaker has exited by itself. The command must not delay its restart.
  if (env['EXIT_CODE'] !== undefined) return 0;
  const [began, wait_ms] = [monotonic(), waitOf(env)];
  let takerAt = began;
  let shown = '';
  const leaving = new Set<string>();
  for (;;) {
    const waits = await readWaits(env);
    // A guest that already has its replica must keep it while the others get theirs.
    for (const resource of waits.keys()) leaving.add(resource);
    await Promise.all([...leaving].map((resource) => requestReplica(resource, env)));
    if (waits.size === 0) break;
    const kinds = [...waits.values()];
    if (kinds.some((kind) => kind !== 'rejoin')) takerAt = monotonic();
    const names = [...waits.keys()].join(', ');
    if (names !== shown) say(`waiting up to ${wait_ms / 1000} s for a replica of ${names}`);
    shown = names;
    const isOver = monotonic() - began >= wait_ms || monotonic() - takerAt >= limits.rejoin_wait_ms;
    if (isOver && !kinds.includes('postponed')) {
      say(`no replica of ${names} after ${Math.floor((monotonic() - began) / 1000)} s; stopping Pacemaker`);
      return 0;
    }
    await sleep(limits.tick_ms);
  }
  if (shown !== '') say('no guest waits for a replica; stopping Pacemaker');
  return 0;
}

/** Suspends protect=false. The supervisor may be restarting, so the caller repeats the request. */
async function requestReplica(resource: string, env: Environment): Promise<void> {
  const { supervisor_socket } = pathsOf(resource, env);
  await askSupervisor(supervisor_socket, { command: 'want-replica' }, limits.ping_ms).catch(() => undefined);
}

/** Pacemaker's unit discards the standard error. */
function say(line: string): void {
  writeAll(1, `kemari: ${printable(line)}\n`);
}

/** An invalid value must not skip the wait. */
function waitOf(env: Environment): number {
  const text = env[WAIT_VARIABLE] ?? '';
  if (/^\d{1,6}$/.test(text)) return Number(text) * 1000;
  if (text !== '') say(`${WAIT_VARIABLE}=${quote(text)} is ignored: give a number of seconds`);
  return limits.replica_wait_ms;
}

async function readGuest(resource: string, env: Environment): Promise<LocalGuest[]> {
  const paths = pathsOf(resource, env);
  const { state, peer } = await withEngine(paths.engine_socket, (engine) => engine.status());
  if (!runsGuest(state) && state !== 'parked') return [];
  return [{ resource, state, peer: peer.node, node: (await readLaunch(paths.launch)).node }];
}

/** The guests that wait, by resource. */
async function readWaits(env: Environment): Promise<ReadonlyMap<string, Wait>> {
  const reads = (await localResources(env)).map((resource) => readGuest(resource, env).catch(() => []));
  const guests = (await Promise.all(reads)).flat();
  if (guests.length === 0) return new Map();
  try {
    // A postponement that ends or begins during the simulation must not look like the administrator's maintenance.
    const isPostponed = ({ resource }: LocalGuest) => maintenanceLease(pathsOf(resource, env)) === 'active';
    const before = guests.filter(isPostponed);
    const next = await simulate(limits.cluster_tool_max_ms);
    const waitOfGuest = (one: LocalGuest): Wait =>
      before.includes(one) || isPostponed(one) ? 'postponed' : decideWait(one, next);
    const waits = guests.map((one) => [one.resource, waitOfGuest(one)] as const);
    return new Map(waits.filter(([, wait]) => wait !== undefined));
  } catch (error) {
    say(`failed to check for replicas: ${messageOf(error)}`);
    // The short wait for a returning node also serves to repeat the query.
    return new Map(guests.map(({ resource }) => [resource, 'rejoin']));
  }
}
