// A test cluster that runs Corosync, Pacemaker, QEMU and Kemari in Linux namespaces. It is isolated from the host and
// from other test clusters. See hub.sh for cleanup.
import { randomBytes } from 'node:crypto';
import { appendFile, chmod, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { build } from 'esbuild';
import { execa } from 'execa';
import { parseXml } from '../../src/common/xml.js';
import { readClusterStatus, type ClusterStatus } from '../../src/pacemaker/cluster-status.js';
import { isInHostVm } from '../host-vm/host-vm.js';
import { corosyncConf } from './corosync-conf.js';
import { offerLogs } from './held-logs.js';
import { Hub } from './hub.js';
import { Inventory } from './inventory.js';
import { nodeAddress } from './networks.js';
import { Place, type ExecOptions, type ExecResult } from './place.js';
import { Power, type PowerEvent } from './power/client.js';
import { PROJECT } from './project.js';
import { Qnetd } from './qnetd.js';
import { findRamMismatch } from './scrub.js';
import { labSettings, machineNames, type LabOptions, type LabSettings } from './settings.js';
import { waitFor } from './wait-for.js';

const UP_TIMEOUT_MS = 30_000;
/** Must match the name in boot.sh. */
const WALL_CLOCK = 'wall-clock.so';
const CLOCK_TOLERANCE_S = 60;
/** The prefix of a clock change event. The new offset in seconds follows it. */
export const CLOCK_SET = 'clock ';
/** The event log in the run directory, shared with the power controller. */
const EVENTS = 'events.jsonl';

/**
 * When a node enters maintenance, Pacemaker's controller sometimes misses a monitor cancellation. It then waits for
 * the operation timeout plus `cluster-delay` (60 s).
 */
const IDLE_TIMEOUT_MS = 240_000;

/** Marks a pending operation in the CIB. */
const PENDING = ' rc-code="193"';

export class Lab {
  /** The time that crm_mon may take. It needs more for a large CIB. */
  status_timeout_ms = 10_000;
  readonly settings: LabSettings;
  /** Names of all hosts, including the spare nodes: n1, n2, … */
  readonly machines: readonly string[];
  readonly inventory: Inventory;
  /** The server of the quorum device. It runs from the start if the cluster has that device. */
  readonly qnetd: Qnetd;
  /** The run directory: node consoles, events and, with `keepLogs`, node logs. */
  readonly run: string;
  readonly power: Power;
  /** The client host that connects to the guest. */
  readonly client: Place;
  /** Runs servers that must survive every node. */
  readonly hub: Place;
  readonly #hub: Hub;
  readonly #places: ReadonlyMap<string, Place>;
  #down: Promise<void> | undefined;

  private constructor(settings: LabSettings, run: string, hub: Hub) {
    this.settings = settings;
    this.machines = machineNames(settings);
    this.inventory = new Inventory(settings);
    this.hub = Place.hub(hub.pid);
    this.qnetd = new Qnetd(this.hub, run);
    this.run = run;
    this.power = new Power(join(run, 'power.sock'));
    this.client = Place.namespace(hub.pid, 'client');
    this.#hub = hub;
    this.#places = new Map(this.machines.map((name) => [name, Place.node(run, hub.pid, name)]));
  }

  /** Names of the hosts that are in the cluster. */
  get nodes(): readonly string[] {
    return this.inventory.members;
  }

  /** Starts a cluster and waits until it has quorum and all nodes are online. */
  static async up(options: LabOptions = {}): Promise<Lab> {
    const settings = labSettings(options);
    const run = await mkdtemp(join(tmpdir(), 'kemari-lab-'));
    await chmod(run, 0o755);
    const program = join(run, 'power.mjs');
    await Promise.all([bundlePower(program), writeFiles(settings, run)]);
    const lab = new Lab(
      settings,
      run,
      await Hub.start(run, [...inDebian(settings, run), join(PROJECT, 'test/lab/hub.sh'), run, program]),
    );
    try {
      await Promise.race([lab.#waitUntilReady(), lab.#endedEarly()]);
      return lab;
    } catch (error) {
      await lab.down({ keepLogs: true });
      throw new Error(`failed to start the test cluster; see the logs in ${run}`, { cause: error });
    }
  }

  node(name: string): Place {
    const place = this.#places.get(name);
    if (!place) throw new Error(`the test cluster has no node ${name}`);
    return place;
  }

  /** Runs a command on a node. The caller checks the exit code. */
  exec(node: string, command: readonly string[], options?: ExecOptions): Promise<ExecResult> {
    return this.node(node).exec(command, options);
  }

  /** The cluster as `node` sees it. */
  async status(node: string): Promise<ClusterStatus> {
    const output = await this.node(node).run(['crm_mon', '--output-as=xml'], {
      timeout_ms: this.status_timeout_ms,
    });
    return readClusterStatus(parseXml(output));
  }

  /** Waits until every node is online and no operation is scheduled or pending. */
  async settled(timeout_ms: number): Promise<void> {
    await this.#waitUntilOnline(timeout_ms);
    const settle = async (node: string) => {
      if (!(await this.power.isOn(node))) return;
      await this.node(node).run(['crm_resource', '--wait'], { timeout_ms });
      // crm_resource --wait covers pending operations only since Pacemaker 2.1.7.
      const hasEnded = async () => !(await this.node(node).run(['cibadmin', '--query'])).includes(PENDING);
      await waitFor('pending operations to finish', hasEnded, { timeout_ms });
    };
    // crm_resource --wait takes at least 2 s.
    await Promise.all(this.nodes.map(settle));
  }

  /** Waits until the DC is idle. Also works in maintenance mode, where actions may be blocked. */
  async idle(node: string): Promise<void> {
    await waitFor(
      'the DC to become idle',
      async () => {
        // After a merge of partitions, the CIB can name the wrong DC.
        const dc = (await this.node(node).run(['crmadmin', '--dc_lookup'])).trim().split(' ').at(-1);
        return (await this.node(node).run(['crmadmin', '--status', dc ?? ''])).includes('S_IDLE');
      },
      { timeout_ms: IDLE_TIMEOUT_MS, interval_ms: 250 },
    );
  }

  /** Sets the wall clock offset of a node. Requires `own_clocks`. */
  async setClock(node: string, offset_s: number): Promise<void> {
    // Overwrite in place, because every process on the node maps this file.
    await this.node(node).run(['bash', '-c', `printf '%+012d' ${offset_s} 1<>/run/clock`]);
    const reported_s = Number(await this.node(node).run(['date', '+%s']));
    if (Math.abs(reported_s - offset_s - Date.now() / 1000) > CLOCK_TOLERANCE_S)
      throw new Error(`failed to set the clock of ${node}: it reports ${reported_s}`);
    await this.note(node, `${CLOCK_SET}${offset_s}`);
  }

  /** Translates a path on a node's disk to a local path. Also works while the node is off. */
  onDisk(node: string, path: string): string {
    const disks = join(`/proc/${this.#hub.pid}/root`, this.run, 'disks');
    // /srv is shared storage.
    if (path.startsWith('/srv/')) return join(disks, 'store', path.slice('/srv'.length));
    return join(disks, node, 'upper', path);
  }

  /** A local path of the /proc that lists the processes of the hub and of all nodes. */
  get procfs(): string {
    return `/proc/${this.#hub.pid}/root/proc`;
  }

  /** Returns all node events, including changes of the node that sends a guest's packets. */
  async events(): Promise<readonly PowerEvent[]> {
    // The first event creates the file.
    const lines = (await readFile(join(this.run, EVENTS), { encoding: 'utf8', flag: 'a+' })).split('\n');
    return lines.filter(Boolean).map((line) => JSON.parse(line) as PowerEvent);
  }

  /** Records an event that does not come from the power controller. */
  async note(node: string, event: string): Promise<void> {
    await appendFile(join(this.run, EVENTS), `${JSON.stringify({ time_ms: Date.now(), event, node })}\n`);
  }

  /**
   * Removes all processes, mounts and networks of the cluster. Idempotent.
   * @param options without `keepLogs`, the result of the test file decides; see held-logs.ts
   * @throws after a RAM mismatch
   */
  down(options: { readonly keepLogs?: boolean } = {}): Promise<void> {
    this.#down ??= (async () => {
      const logs = this.machines.map((node) => this.onDisk(node, '/var/log/kemari'));
      const mismatch = this.settings.corrupts_ram ? undefined : await findRamMismatch(logs);
      const keepLogs = mismatch !== undefined || (options.keepLogs ?? offerLogs(this.run));
      if (keepLogs) await writeFile(join(this.run, 'keep'), '').catch(() => undefined);
      await this.#hub.stop();
      if (mismatch) throw mismatch;
      if (!keepLogs) await rm(this.run, { recursive: true, force: true });
    })();
    return this.#down;
  }

  async #waitUntilReady(): Promise<void> {
    if (this.settings.qdevice) {
      // The socket appears once the networks exist.
      await waitFor('the power controller', () => this.power.isOn('n1'), { timeout_ms: UP_TIMEOUT_MS });
      await this.qnetd.start(this.nodes.map((name) => this.node(name)));
    }
    await this.#waitUntilOnline();
  }

  async #waitUntilOnline(timeout_ms = UP_TIMEOUT_MS): Promise<void> {
    await waitFor(
      `${this.nodes.join(', ')} online in a cluster with quorum`,
      async () => {
        const status = await this.status(this.nodes[0] ?? '');
        const online = status.nodes.filter((node) => node.online && !node.pending).map((node) => node.name);
        return status.quorate && this.nodes.every((name) => online.includes(name));
      },
      // In the emulated dom0, frequent polling would take most of the CPU.
      { timeout_ms, interval_ms: isInHostVm() ? 2000 : 100 },
    );
  }

  async #endedEarly(): Promise<never> {
    await this.#hub.ended;
    throw new Error(
      `the test cluster exited during startup:\n${await readFile(join(this.run, 'hub.log'), 'utf8')}`,
    );
  }
}

/** Returns the command prefix that enters the selected Debian release, if any. */
function inDebian({ debian }: LabSettings, run: string): string[] {
  if (debian === undefined) return [];
  const root = join(PROJECT, `cache/debian-${debian}/root`);
  return [join(PROJECT, 'test/lab/debian/enter.sh'), root, PROJECT, dirname(run), '--'];
}

async function bundlePower(program: string): Promise<void> {
  await build({
    entryPoints: [join(PROJECT, 'test/lab/power/main.ts')],
    outfile: program,
    bundle: true,
    platform: 'node',
    target: 'node20',
    format: 'esm',
    logLevel: 'warning',
  });
}

/** The variables that the supervisors and the engines inherit from Pacemaker, one on each line. */
function pacemakerEnvironment({ corrupts_ram, kvm_strategy }: LabSettings): string {
  const scrubRate = corrupts_ram ? undefined : process.env['KEMARI_SCRUB_RATE'];
  return [
    scrubRate ? `KEMARI_SCRUB_RATE=${scrubRate}\n` : '',
    kvm_strategy ? 'KEMARI_TRACKER_STRATEGY=kvm\n' : '',
  ].join('');
}

async function writeFiles(settings: LabSettings, run: string): Promise<void> {
  const hosts = machineNames(settings).map((name, index) => `${nodeAddress('ring', index + 1)} ${name}\n`);
  const lab = {
    settings,
    boot: join(PROJECT, 'test/lab/node/boot.sh'),
    files: [
      'corosync.conf',
      'authkey',
      'hosts',
      'pacemaker.env',
      ...(settings.own_clocks ? [WALL_CLOCK] : []),
    ],
  };
  const wallClock = ['-o', join(run, WALL_CLOCK), join(PROJECT, 'test/lab/node/wall-clock.c')];
  await Promise.all([
    settings.own_clocks && execa('gcc', ['-std=gnu11', '-O2', '-shared', '-fPIC', ...wallClock]),
    writeFile(join(run, 'lab.json'), JSON.stringify(lab)),
    writeFile(join(run, 'corosync.conf'), corosyncConf(settings, new Inventory(settings))),
    writeFile(join(run, 'pacemaker.env'), pacemakerEnvironment(settings)),
    writeFile(join(run, 'authkey'), randomBytes(256), { mode: 0o400 }),
    writeFile(join(run, 'hosts'), `127.0.0.1 localhost\n${hosts.join('')}`),
  ]);
}
