// Runs corosync-qnetd, the server of the quorum device, on the network `quorum`. Its log is in the run directory.
import { join } from 'node:path';
import { QNETD_ADDRESS } from './networks.js';
import type { Place } from './place.js';
import { waitFor } from './wait-for.js';

/** corosync-qdevice waits a random time of up to 30 s before it reconnects. */
const WAIT = { timeout_ms: 60_000, interval_ms: 200 };

export class Qnetd {
  readonly #hub: Place;
  readonly #run: string;

  constructor(hub: Place, run: string) {
    this.#hub = hub;
    this.#run = run;
  }

  /** Starts the server, and waits until it has given its vote to each of `voters`. */
  async start(voters: readonly Place[] = []): Promise<void> {
    const files = `lock_file=${this.#pidFile},local_socket_file=${join(this.#run, 'qnetd.sock')}`;
    const server = ['corosync-qnetd', '-f', '-d', '-s', 'off', '-l', QNETD_ADDRESS, '-S', files];
    // corosync-qnetd 3.0.3 can crash while its clients reconnect. Its systemd unit restarts it after a signal.
    const restart = 'while "$@"; (($? > 128)); do sleep 0.1; done';
    const detach = `setsid bash -c '${restart}' qnetd "$@" </dev/null >>"$0" 2>&1 &`;
    await this.#hub.run(['bash', '-c', detach, join(this.#run, 'qnetd.log'), ...server]);
    for (const node of voters) await waitFor(`the vote for ${node.name}`, () => hasVote(node), WAIT);
  }

  /** Stops the server and waits for it to exit. */
  async stop(): Promise<void> {
    const stop = 'pid=$(cat "$0"); kill "$pid"; while kill -0 "$pid" 2>/dev/null; do sleep 0.05; done';
    await this.#hub.run(['bash', '-ec', stop, this.#pidFile]);
  }

  async signal(name: 'STOP' | 'CONT'): Promise<void> {
    await this.#hub.run(['bash', '-ec', `kill -${name} "$(cat "$0")"`, this.#pidFile]);
  }

  get #pidFile(): string {
    return join(this.#run, 'qnetd.pid');
  }
}

/** Whether the quorum device is alive (A) and votes (V) for the partition of `node`. */
export async function hasVote(node: Place): Promise<boolean> {
  const { stdout } = await node.exec(['corosync-quorumtool', '-s']);
  return / A,V,\w+ .*\(local\)/.test(stdout);
}
