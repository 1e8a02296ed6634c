// The common scenario fixture: a test cluster with a protected guest.
import { readFile } from 'node:fs/promises';
import { promotedNode, unpromotedNodes } from '../lab/cluster-status.js';
import { configureFencing } from '../lab/fencing.js';
import { domainXml, writeDomain, type DomainOptions } from '../lab/kemari/domain.js';
import { installKemari } from '../lab/kemari/install.js';
import { createCommand, waitUntilPlaced, type Parameters } from '../lab/kemari/resource.js';
import { resourceStatus, waitForState, waitUntilProtected, type EngineStatus } from '../lab/kemari/status.js';
import { publishSyncAddresses } from '../lab/kemari/sync-network.js';
import { Lab } from '../lab/lab.js';
import { guestAddress, guestEthernetAddress } from '../lab/networks.js';
import type { LabOptions } from '../lab/settings.js';
import { waitFor } from '../lab/wait-for.js';

export const RESOURCE = 'vm1';
const PROTECT_TIMEOUT_MS = 90_000;
/** The disk size of the database guest. Must match its build script. */
export const SYSTEM_SIZE = '1G';
export const SYSTEM_IMAGE = '/run/project/cache/guest-disk/disk.img';
/** The image path of the database guest for each disk mode. */
export const DATABASES = { shared: '/srv/vm1.img', replicated: '/var/lib/vm1.img' } as const;
export type DiskMode = keyof typeof DATABASES;
/** CRM_EX_NOSUCH of Pacemaker's tools. */
const NO_SUCH_OBJECT = 105;

export interface HostOptions extends LabOptions {
  /** Sets kemari-sync-address on every node. With false, checkpoints use a Corosync link. Default: true. */
  readonly sync_attributes?: boolean;
}

export interface ArmedPair {
  readonly primary: string;
  readonly secondary: string;
  /** The witness's host, as the primary reports it. */
  readonly witness: string;
}

export class ProtectedGuest {
  readonly lab: Lab;
  readonly resource: string;
  readonly address: string;
  readonly ethernet_address: string;

  /** Refers to VM `number` (from 1) in a running cluster. */
  constructor(lab: Lab, number = 1) {
    this.lab = lab;
    this.resource = `vm${number}`;
    this.address = guestAddress(number);
    this.ethernet_address = guestEthernetAddress(number);
  }

  /** Starts a cluster with Kemari installed and fencing configured, but no resource. */
  static async hosts(options: HostOptions = {}): Promise<ProtectedGuest> {
    const lab = await Lab.up(options);
    try {
      await Promise.all([
        configureFencing(lab),
        installKemari(lab),
        (options.sync_attributes ?? true) && publishSyncAddresses(lab),
      ]);
    } catch (error) {
      await lab.down();
      throw error;
    }
    return new ProtectedGuest(lab);
  }

  /** Creates the resource with the README's command, and returns when its guest is protected. */
  async create(
    options: DomainOptions = {},
    parameters: Parameters = {},
    meta: Parameters = {},
  ): Promise<void> {
    await writeDomain(this.lab, this.resource, domainXml(options));
    await this.lab.node('n1').run(createCommand(this.resource, parameters, meta));
    await this.protected();
  }

  /** Like `create`, for the database guest. A replicated disk starts empty on all nodes but the first. */
  async createWithDatabases(disk_mode: DiskMode): Promise<void> {
    const source = DATABASES[disk_mode];
    const [first = '', ...others] = this.lab.machines;
    await this.lab.node(first).run(['cp', '--sparse=always', SYSTEM_IMAGE, source]);
    if (disk_mode === 'replicated')
      for (const node of others) await this.lab.node(node).run(['truncate', '-s', SYSTEM_SIZE, source]);
    await this.create({ disk: { source, has_system: true }, memory_mib: 512 }, { disk_mode });
  }

  /** Waits until the guest is protected and returns the name of the primary. */
  async protected(): Promise<string> {
    return waitFor(
      `${this.resource} to be protected`,
      async () => {
        const primary = await this.primary();
        await waitUntilProtected(this.lab, primary, this.resource, 1000);
        return waitUntilPlaced(this.lab, primary, this.resource, 1000);
      },
      { timeout_ms: PROTECT_TIMEOUT_MS, interval_ms: 300 },
    );
  }

  /** Waits until the guest is protected and both of its nodes report that the pair is armed. */
  async armed(timeout_ms = PROTECT_TIMEOUT_MS): Promise<ArmedPair> {
    const armedWith = async (node: string) => {
      const { witness } = await resourceStatus(this.lab, node, this.resource);
      if (witness?.armed && witness.host !== null) return witness.host;
      throw new Error(`${node} is not armed: ${witness?.reason ?? 'the parameter witness is not set'}`);
    };
    const find = async () => {
      const primary = await this.primary();
      const { state, peer } = await this.engine(primary);
      if (state !== 'protected' || !peer) throw new Error(`${this.resource} on ${primary} is ${state}`);
      const [witness] = await Promise.all([armedWith(primary), armedWith(peer.node)]);
      return { primary, secondary: peer.node, witness };
    };
    return waitFor(`${this.resource} to be armed`, find, { timeout_ms, interval_ms: 300 });
  }

  /** Returns the promoted node, as reported by any running node. */
  async primary(): Promise<string> {
    for (const node of this.lab.nodes) {
      if (!(await this.lab.power.isOn(node))) continue;
      const promoted = promotedNode(await this.lab.status(node), this.resource);
      if (promoted !== undefined) return promoted;
    }
    throw new Error(`${this.resource} is not promoted anywhere`);
  }

  /** The other node in a cluster of two. */
  other(node: string): string {
    const other = this.lab.nodes.find((name) => name !== node);
    if (other === undefined) throw new Error('the cluster has only one node');
    return other;
  }

  /** The node that has the replica. */
  async secondary(): Promise<string> {
    const primary = await this.primary();
    const nodes = unpromotedNodes(await this.lab.status(primary), this.resource);
    // With more than two instances, only the primary knows which one it has chosen.
    const node = nodes.length > 1 ? (await this.engine(primary)).peer?.node : nodes[0];
    if (node === undefined) throw new Error(`${this.resource} has no second instance`);
    return node;
  }

  async engine(node: string): Promise<EngineStatus> {
    const { engine } = await resourceStatus(this.lab, node, this.resource);
    if (!engine) throw new Error(`${this.resource} has no engine on ${node}`);
    return engine;
  }

  state(node: string, states: readonly string[], timeout_ms = 30_000): Promise<EngineStatus> {
    return waitForState(this.lab, node, this.resource, states, timeout_ms);
  }

  /** Returns the XML of the fencing constraint in the CIB of `node`, if there is one. */
  async claim(node: string): Promise<string | undefined> {
    const path = `//rsc_location[@id='kemari-claim-${this.resource}']`;
    const query = ['cibadmin', '--query', '--xpath', path];
    const { exit_code, stdout, stderr } = await this.lab.exec(node, query);
    if (exit_code === NO_SUCH_OBJECT) return undefined;
    if (exit_code !== 0) throw new Error(`failed to query the fencing constraint: ${stderr}`);
    return stdout;
  }

  /** Creates a malformed fencing constraint, so that a primary that loses its replica stays `frozen`. */
  async forbidSolo(node: string): Promise<void> {
    const claim = `<rsc_location id="kemari-claim-${this.resource}" rsc="${this.resource}-clone" node="${node}" score="0"/>`;
    await this.lab.node(node).run(['cibadmin', '--create', '--scope', 'constraints', '--xml-text', claim]);
  }

  /** Reverts `forbidSolo`. */
  async allowSolo(node: string): Promise<void> {
    const claim = `//rsc_location[@id='kemari-claim-${this.resource}']`;
    await this.lab.node(node).run(['cibadmin', '--delete', '--xpath', claim]);
  }

  async killEngine(node: string): Promise<void> {
    await this.lab.node(node).run(['bash', '-c', 'kill -KILL $(pidof kemari-engine)']);
  }

  async killQemu(node: string): Promise<void> {
    await this.lab.node(node).run(['kill', '-KILL', String((await this.engine(node)).qemu_pid)]);
  }

  /** Returns the supervisor logs of all nodes, including powered-off ones. */
  supervisorLogs(): Promise<string> {
    return this.#logs('log');
  }

  async #logs(suffix: string): Promise<string> {
    const path = `/var/log/kemari/${this.resource}.${suffix}`;
    // A node that never ran the resource has no log.
    const read = (name: string) => readFile(this.lab.onDisk(name, path), 'utf8').catch(() => '');
    return (await Promise.all(this.lab.machines.map(read))).join('');
  }

  /** Counts the promotions that resumed a replica, on all nodes. */
  async hotPromotions(): Promise<number> {
    return (await this.supervisorLogs()).split('"mode":"hot"').length - 1;
  }

  /** Counts the promotions that resumed the follower of compare mode, on all nodes. */
  async followerPromotions(): Promise<number> {
    return (await this.#logs('engine.log')).split('promoted the follower').length - 1;
  }

  /** Counts the promotions that booted the guest, on all nodes. */
  async coldBoots(): Promise<number> {
    return (await this.supervisorLogs()).split('"mode":"cold"').length - 1;
  }

  /** Counts all promotions, including cold boots. */
  async promotions(): Promise<number> {
    return (await this.supervisorLogs()).split(/"mode":"(?:hot|cold)"/).length - 1;
  }

  /** Waits until the guest is promoted on `node`. */
  async promotedOn(node: string, timeout_ms = 60_000): Promise<void> {
    await waitFor(
      `${this.resource} to be promoted on ${node}`,
      async () => promotedNode(await this.lab.status(node), this.resource) === node,
      { timeout_ms },
    );
  }
}
