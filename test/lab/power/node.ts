// Controls the power and links of one test node.
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, rmSync } from 'node:fs';
import { mkdir, open, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { NETWORKS, nodeNumber, type Network } from '../networks.js';
import { command } from './command.js';
import { setLinks, wireNode } from './network.js';
import { childOf, inNamespaceOf } from './processes.js';
import type { VolatileDisks } from './volatile-disks.js';
import { destroyDomains } from './xen.js';

/** The maximum wait for links to go down. Fencing depends only on the kill that follows. */
const LINKS_TIMEOUT_MS = 1000;

export interface NodePaths {
  /** The lab's run folder. */
  readonly run: string;
  /** The script that is PID 1 of a node. */
  readonly boot: string;
}

interface Running {
  readonly process: ChildProcess;
  readonly init: number;
}

export class LabNode {
  readonly name: string;
  readonly #paths: NodePaths;
  readonly #hasXen: boolean;
  readonly #disks: VolatileDisks | undefined;
  readonly #disconnected = new Set<Network>();
  #running: Running | undefined;
  #wasOn = false;

  constructor(name: string, paths: NodePaths, hasXen: boolean, disks: VolatileDisks | undefined) {
    this.name = name;
    this.#paths = paths;
    this.#hasXen = hasXen;
    this.#disks = disks;
  }

  get isOn(): boolean {
    return this.#running !== undefined;
  }

  /** Powers the host on, if it is off. Returns as soon as its PID 1 exists. */
  async on(): Promise<void> {
    if (this.#running) return;
    await wireNode(this.name, !this.#wasOn);
    this.#wasOn = true;
    this.#disks?.on(this.name);
    await this.#links('up');
    const disk = join(this.#paths.run, 'disks', this.name);
    await mkdir(disk, { recursive: true });
    const console = await open(join(this.#paths.run, `${this.name}.console`), 'a');
    const process = spawn(
      'ip',
      [
        ...['netns', 'exec', this.name],
        ...['unshare', '--mount', '--propagation', 'private', '--uts', '--ipc', '--pid', '--fork'],
        ...['--kill-child=SIGKILL', '--mount-proc'],
        ...[
          this.#paths.boot,
          this.name,
          disk,
          String(nodeNumber(this.name)),
          ...(this.#hasXen ? ['xen'] : []),
        ],
      ],
      { stdio: ['ignore', console.fd, console.fd] },
    );
    await console.close();
    if (process.pid === undefined) throw new Error(`failed to start node ${this.name}`);
    const init = await childOf(process.pid);
    await writeFile(this.#pidFile, `${init}\n`);
    const running = { process, init };
    this.#running = running;
    process.once('exit', () => {
      if (this.#running === running) this.#running = undefined;
      rmSync(this.#pidFile, { force: true });
    });
  }

  /**
   * Simulates power loss by killing PID 1. The kernel lets PID 1 be reaped only after all other processes in the
   * namespace have exited, so none is left on return.
   */
  async off(): Promise<void> {
    const running = this.#running;
    if (!running) return;
    // Disconnect first: the kernel sends FIN or RST for killed processes, but a host without power does not.
    const links = this.#links('down').catch(() => undefined);
    await Promise.race([links, sleep(LINKS_TIMEOUT_MS)]);
    const ended = once(running.process, 'exit');
    process.kill(running.init, 'SIGKILL');
    await this.#abortNfsRequests();
    await ended;
    this.#running = undefined;
    await this.#disks?.off(this.name);
    if (this.#hasXen) await destroyDomains(this.name);
  }

  /** Stops or continues every process of the host. Its links stay up. */
  async signal(signal: 'SIGSTOP' | 'SIGCONT'): Promise<void> {
    if (!this.#running) throw new Error(`${this.name} is off`);
    for (const pid of await inNamespaceOf(this.#running.init)) {
      try {
        process.kill(pid, signal);
      } catch {
        // The process has already exited.
      }
    }
  }

  /** Disconnects one link. It stays down across power cycles. */
  async cut(network: Network): Promise<void> {
    this.#disconnected.add(network);
    await setLinks(this.name, [network], 'down');
  }

  async uncut(network: Network): Promise<void> {
    this.#disconnected.delete(network);
    if (this.#running) await setLinks(this.name, [network], 'up');
  }

  /** A killed process would otherwise wait for the unreachable server when it closes its files. */
  async #abortNfsRequests(): Promise<void> {
    if (!existsSync(join(this.#paths.run, 'disks', this.name, 'upper/etc/lab-nfs'))) return;
    // The namespace shows only the node's own mounts. They may be gone already.
    await command('ip', [
      'netns',
      'exec',
      this.name,
      'sh',
      '-c',
      'echo 1 | tee /sys/fs/nfs/*/shutdown; true',
    ]);
  }

  get #pidFile(): string {
    return join(this.#paths.run, `${this.name}.pid`);
  }

  async #links(state: 'up' | 'down'): Promise<void> {
    const links = NETWORKS.filter((network) => state === 'down' || !this.#disconnected.has(network));
    await setLinks(this.name, links, state);
  }
}
