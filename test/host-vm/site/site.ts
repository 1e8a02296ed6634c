// A site: the tutorial's three machines as emulated hosts, with a switch and a client in private namespaces.
// The hosts have their own kernels, so a daemon such as sbd can reset them.
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { execa } from 'execa';
import { parseXml } from '../../../src/common/xml.js';
import { readClusterStatus, type ClusterStatus } from '../../../src/pacemaker/cluster-status.js';
import { offerLogs } from '../../lab/held-logs.js';
import { Hub } from '../../lab/hub.js';
import type { Lab } from '../../lab/lab.js';
import { switchPort } from '../../lab/networks.js';
import { Place, type ExecOptions, type ExecResult } from '../../lab/place.js';
import { PROJECT } from '../../lab/project.js';
import { waitFor } from '../../lab/wait-for.js';
import { Host } from './host.js';

/** `ring` is the tutorial's management network. The test's own commands use a network that it never splits. */
export type ClusterNetwork = 'ring' | 'sync';

const HOSTS = ['n1', 'n2', 'qnetd'];
const LOGS = '/var/log/kemari/';

export class Site {
  readonly machines = HOSTS;
  readonly nodes = ['n1', 'n2'];
  /** The run directory, with one folder for each host. */
  readonly run: string;
  readonly client: Place;
  readonly power = { isOn: (name: string) => Promise.resolve(this.node(name).isOn) };
  readonly #hub: Pick<Hub, 'pid' | 'stop'>;
  readonly #switch: Place;
  readonly #hosts: readonly Host[];

  private constructor(run: string, hub: Pick<Hub, 'pid' | 'stop'>, started_ms: number) {
    this.run = run;
    this.client = Place.namespace(hub.pid, 'client');
    this.#hub = hub;
    this.#switch = Place.hub(hub.pid);
    this.#hosts = HOSTS.map((name, index) => new Host(this.#switch, run, started_ms, name, index + 1));
  }

  /** Creates the networks. The hosts are still off. */
  static async create(): Promise<Site> {
    const run = await mkdtemp(join(tmpdir(), 'kemari-lab-site-'));
    await mkdir(join(run, 'srv'));
    await execa('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', join(run, 'srv/id_ed25519')]);
    const hub = await Hub.start(run, ['bash', join(PROJECT, 'test/host-vm/site/hub.sh'), run, ...HOSTS]);
    await waitFor(`the switch; see ${run}/hub.log`, () => existsSync(join(run, 'ready')), {
      timeout_ms: 60_000,
    });
    return new Site(run, hub, Date.now());
  }

  /** The site for the helpers of the test cluster. It has only the members that this class defines. */
  get lab(): Lab {
    return this as unknown as Lab;
  }

  node(name: string): Host {
    const host = this.#hosts.find((one) => one.name === name);
    if (!host) throw new Error(`the site has no host ${name}`);
    return host;
  }

  exec(name: string, command: readonly string[], options?: ExecOptions): Promise<ExecResult> {
    return this.node(name).exec(command, options);
  }

  /** The cluster as `name` sees it. */
  async status(name: string): Promise<ClusterStatus> {
    return readClusterStatus(parseXml(await this.node(name).run(['crm_mon', '--output-as=xml'])));
  }

  /** Translates a path in /srv, which all hosts share, or in Kemari's log directory. */
  onDisk(name: string, path: string): string {
    if (path.startsWith('/srv/')) return join(this.run, path);
    if (path.startsWith(LOGS)) return join(this.node(name).folder, 'log', path.slice(LOGS.length));
    throw new Error(`only ${name} itself can read ${path}`);
  }

  /** Lists each time that the switch has learned a MAC address on the guest network, in the format of `Lab.events`. */
  async events(): Promise<{ event: string; node: string }[]> {
    const log = await readFile(join(this.run, 'fdb.log'), 'utf8');
    return [...log.matchAll(/^(\S+) dev (\w+)-lan /gm)].map(([, address, node = '']) => ({
      event: `hears ${address}`,
      node,
    }));
  }

  /** Drops all packets between the nodes on these networks at once. Both nodes still reach the third machine. */
  split(...networks: ClusterNetwork[]): Promise<void> {
    return this.#isolate(networks, 'on');
  }

  /** Reverts every `split`. */
  join(): Promise<void> {
    return this.#isolate(['ring', 'sync'], 'off');
  }

  /** Ends all hosts. The logs remain if a test of the file has failed. */
  async down(): Promise<void> {
    await this.#hub.stop();
    for (const { folder } of this.#hosts) await rm(join(folder, 'disk.qcow2'), { force: true });
    if (!offerLogs(this.run)) await rm(this.run, { recursive: true, force: true });
  }

  async #isolate(networks: readonly ClusterNetwork[], state: 'on' | 'off'): Promise<void> {
    const ports = networks.flatMap((network) => this.nodes.map((name) => switchPort(name, network)));
    const input = ports.map((port) => `link set dev ${port} isolated ${state}\n`).join('');
    await this.#switch.run(['bridge', '-batch', '-'], { input });
  }
}
