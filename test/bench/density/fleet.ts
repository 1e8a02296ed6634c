// A test cluster with many small protected guests. Pacemaker places them.
import { attributeName } from '../../../src/common/node-attributes.js';
import type { ClusterStatus } from '../../../src/pacemaker/cluster-status.js';
import { promotedNode, unpromotedNodes } from '../../lab/cluster-status.js';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { tunedCommand, type Parameters } from '../../lab/kemari/resource.js';
import type { Lab } from '../../lab/lab.js';
import { Traffic } from '../../lab/traffic/traffic.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest } from '../../scenarios/protected-guest.js';
import { installQueryCounter } from './queries.js';

export const GUEST_MIB = 128;
export const MANY_GUESTS = 10;
/** Corosync's default. All nodes and guests share a few CPUs, so a shorter timeout causes false failures. */
const TOKEN_MS = 3000;
/** The monitor intervals of ocf/examples/create.sh, in seconds. */
const MONITORS_S = [5, 10] as const;
/** The settings of docs/sizing.md. By default, a busy node runs one action at a time, and each promotion waits its turn. */
const PROPERTIES = ['load-threshold=0%', 'node-action-limit=32'];
/** More emulated guests that boot at once would starve Corosync. */
const BOOTS_MAX = 5;
export const FLEET_TIMEOUT_MS = 600_000;

/** The nodes of a protected guest. */
export interface Placement {
  readonly guest: ProtectedGuest;
  readonly primary: string;
  readonly secondary: string;
}

/** Its guests have no disk and no witness. `TunedFleet` has both. */
export class Fleet {
  readonly lab: Lab;
  readonly guests: ProtectedGuest[] = [];
  /** The time between two requests of each connection. */
  request_interval_us = 100_000;

  constructor(lab: Lab) {
    this.lab = lab;
  }

  /** Runs `work`, and then stops the cluster. Keeps the logs if it fails. */
  async use<Result>(work: () => Promise<Result>): Promise<Result> {
    try {
      return await work();
    } catch (error) {
      await this.lab.down({ keepLogs: true });
      throw new Error(`the logs are in ${this.lab.run}`, { cause: error });
    } finally {
      await this.lab.down();
    }
  }

  /** Adds guests until there are `count`. Returns when all have booted and are protected. */
  async growTo(count: number, parameters: Parameters = {}): Promise<void> {
    const { lab, guests } = this;
    while (guests.length < count) {
      const booted = guests.length;
      while (guests.length < Math.min(count, booted + BOOTS_MAX)) {
        await this.createResource(guests.length + 1, parameters);
        guests.push(new ProtectedGuest(lab, guests.length + 1));
      }
      await this.protected('n1');
      for (const { address } of guests.slice(booted)) await Traffic.guestIsUp(lab, address);
    }
  }

  protected async createResource(number: number, parameters: Parameters): Promise<void> {
    const { lab } = this;
    const { resource } = new ProtectedGuest(lab, number);
    await writeDomain(lab, resource, domainXml({ number, memory_mib: GUEST_MIB }));
    await lab.node('n1').run(tunedCommand(lab, resource, parameters, MONITORS_S));
  }

  /** Waits until `observer` sees all nodes online and every guest protected. One query covers all, to keep the load low. */
  protected(observer: string): Promise<Placement[]> {
    const find = async () => {
      const status = await this.lab.status(observer);
      const absent = status.nodes.find(({ online, pending }) => !online || pending);
      if (absent) throw new Error(`${absent.name} is not online`);
      return this.guests.map((guest) => placementOf(status, guest));
    };
    return waitFor('all guests to be protected', find, {
      timeout_ms: FLEET_TIMEOUT_MS,
      interval_ms: this.guests.length > MANY_GUESTS ? 3000 : 1000,
    });
  }

  /** Waits until all nodes are online and Pacemaker has no more work. */
  settled(): Promise<void> {
    return this.lab.settled(FLEET_TIMEOUT_MS);
  }

  /** The accelerator of the guests. */
  async accel(): Promise<string | undefined> {
    const [first] = await this.protected('n1');
    return first && (await first.guest.engine(first.primary)).accel;
  }

  /** Opens one connection to each guest. */
  async startTraffic(guests: readonly ProtectedGuest[] = this.guests): Promise<Traffic[]> {
    const traffics: Traffic[] = [];
    for (const { address } of guests)
      traffics.push(await Traffic.start(this.lab, { address, interval_us: this.request_interval_us }));
    return traffics;
  }
}

/** Runs `work` on a new cluster without guests, which counts the calls of cluster tools. */
export async function withFleet<Result>(
  nodes: number,
  work: (fleet: Fleet) => Promise<Result>,
): Promise<Result> {
  const { lab } = await ProtectedGuest.hosts({ nodes, token_ms: TOKEN_MS });
  const fleet = new Fleet(lab);
  return fleet.use(async () => {
    await lab.node('n1').run(['pcs', 'property', 'set', ...PROPERTIES]);
    await installQueryCounter(lab);
    return work(fleet);
  });
}

/** @throws if the guest is not protected */
export function placementOf(status: ClusterStatus, guest: ProtectedGuest): Placement {
  const { resource } = guest;
  const stateOn = (node: string | undefined) =>
    status.attributes.find((one) => one.node === node && one.name === attributeName('status', resource))
      ?.value;
  const primary = promotedNode(status, resource);
  const secondary = unpromotedNodes(status, resource).find((node) => stateOn(node) === 'in sync');
  if (primary !== undefined && secondary !== undefined && stateOn(primary)?.startsWith('protected') === true)
    return { guest, primary, secondary };
  throw new Error(`${resource} is ${stateOn(primary) ?? 'not running'}`);
}

/** Counts how often the guests' engines have entered the state `frozen`. */
export async function countFreezes(guests: readonly ProtectedGuest[]): Promise<number> {
  const logs = await Promise.all(guests.map((guest) => guest.supervisorLogs()));
  return logs.join('').split('"state":"frozen"').length - 1;
}
