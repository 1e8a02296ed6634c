// Runs the installed `kemari witness` on the quorum device's host or on the nodes.
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Lab } from '../lab.js';
import { QNETD_ADDRESS } from '../networks.js';
import type { Place } from '../place.js';
import { PROJECT } from '../project.js';
import { waitFor } from '../wait-for.js';
import { copyKey } from './install.js';

export const WITNESS_KEY = '/etc/kemari/witness.key';
const PORT = 7899;
const START_TIMEOUT_MS = 30_000;
const START = 'test/lab/node/start-witness.sh';
/** These three paths on a node must match boot.sh. */
const ENABLED = '/etc/lab-witness';
const PID_FILE = '/run/witness.pid';
const LOG = '/var/log/witness.log';

export class Witness {
  /** The entry of the parameter `witness`: a node's name, or the address of the quorum device's host. */
  readonly host: string;
  readonly #place: Place;
  readonly #start: readonly string[];
  readonly #pidFile: string;
  readonly #log: string;
  readonly #key: string;

  constructor(lab: Lab, host: string) {
    this.host = host;
    if (host === QNETD_ADDRESS) {
      this.#place = lab.hub;
      this.#pidFile = join(lab.run, 'witness.pid');
      this.#log = join(lab.run, 'witness.log');
      this.#start = [join(PROJECT, START), this.#pidFile, this.#log, quorumRoot(lab)];
      this.#key = join(quorumRoot(lab), WITNESS_KEY);
    } else {
      this.#place = lab.node(host);
      this.#pidFile = PID_FILE;
      this.#log = lab.onDisk(host, LOG);
      this.#start = [join('/run/project', START), PID_FILE, LOG];
      this.#key = WITNESS_KEY;
    }
  }

  /** Starts the witness unless it is running, and waits until it listens. */
  async start(): Promise<void> {
    await this.#place.run(this.#start);
    const listens = async () => {
      if ((await this.#place.run(['ss', '-Hlun', `sport = :${PORT}`])) !== '') return true;
      throw new Error(await this.log());
    };
    await waitFor(`the witness on ${this.host} to listen`, listens, { timeout_ms: START_TIMEOUT_MS });
  }

  /** Sends SIGTERM and waits for the exit. Only `start` or the node's next boot starts the witness again. */
  stop(): Promise<void> {
    return this.#end('TERM');
  }

  /** Like `stop`, with SIGKILL. */
  kill(): Promise<void> {
    return this.#end('KILL');
  }

  /** Sends SIGSTOP. */
  hang(): Promise<void> {
    return this.#script('kill -STOP "$pid"');
  }

  /** Sends SIGCONT. */
  unhang(): Promise<void> {
    return this.#script('kill -CONT "$pid"');
  }

  /** Restarts the witness with a key that the nodes do not have, or with its own key again. */
  async restartWithKey(key: 'other' | 'own'): Promise<void> {
    await this.stop();
    await this.#place.run(
      key === 'other'
        ? ['sed', '-E', '--in-place=.own', `s/[0-9a-f]{64}/${'5a'.repeat(32)}/`, this.#key]
        : ['mv', `${this.#key}.own`, this.#key],
    );
    await this.start();
  }

  /** Returns the output of all starts. Also works while the node is off. */
  log(): Promise<string> {
    return readFile(this.#log, 'utf8');
  }

  #end(signal: 'TERM' | 'KILL'): Promise<void> {
    // A stopped process handles SIGTERM only after SIGCONT.
    return this.#script(
      `kill -${signal} "$pid"; while kill -CONT "$pid" 2>/dev/null; do sleep 0.05; done; rm "$0"`,
    );
  }

  async #script(line: string): Promise<void> {
    await this.#place.run(['bash', '-ec', `pid=$(cat "$0"); ${line}`, this.#pidFile]);
  }
}

/** The directory in the hub with the files that the quorum device's host has installed. */
const quorumRoot = (lab: Lab) => join(lab.run, 'disks', 'quorum-host');

/**
 * Creates the key and starts the witnesses: one on the host of a quorum device, and one on every node unless two nodes
 * have that device. Requires `installKemari`.
 * @param tree the built source tree that the host of the quorum device installs, relative to the project
 */
export async function setUpWitnesses(lab: Lab, tree = '.'): Promise<Witness[]> {
  const first = lab.node(lab.machines[0] ?? '');
  await first.run(['kemari', 'keygen', '--witness']);
  const input = await copyKey(lab, WITNESS_KEY);
  if (lab.settings.qdevice) {
    const root = quorumRoot(lab);
    await lab.hub.run(['bash', join(PROJECT, tree, 'packaging/install.sh'), '--destdir', root]);
    await lab.hub.run(['install', '-D', '-m', '600', '/dev/null', join(root, WITNESS_KEY)]);
    await lab.hub.run(['tee', join(root, WITNESS_KEY)], { input });
  }
  const nodes = witnessHosts(lab).filter((host) => host !== QNETD_ADDRESS);
  await Promise.all(nodes.map((node) => lab.node(node).run(['touch', ENABLED])));
  const witnesses = witnessHosts(lab).map((host) => new Witness(lab, host));
  await Promise.all(witnesses.map((witness) => witness.start()));
  return witnesses;
}

/** The value of the parameter `witness` that names the witnesses of `setUpWitnesses`. */
export function witnessParameter(lab: Lab): string {
  return witnessHosts(lab).join(' ');
}

function witnessHosts(lab: Lab): readonly string[] {
  const { qdevice, nodes } = lab.settings;
  return [...(qdevice ? [QNETD_ADDRESS] : []), ...(qdevice && nodes === 2 ? [] : lab.machines)];
}
