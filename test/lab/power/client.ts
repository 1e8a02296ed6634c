// The client of the power controller.
import { createConnection } from 'node:net';
import { createInterface } from 'node:readline';
import type { Network } from '../networks.js';

export interface PowerEvent {
  readonly time_ms: number;
  readonly event: string;
  readonly node: string;
}

export class Power {
  readonly #path: string;

  constructor(path: string) {
    this.#path = path;
  }

  on(node: string): Promise<string> {
    return this.#request(`on ${node}`);
  }

  /** Powers the node off and waits until all its processes have exited. */
  off(node: string): Promise<string> {
    return this.#request(`off ${node}`);
  }

  /** A power failure: SIGKILL of everything on the node. */
  crash(node: string): Promise<string> {
    return this.#request(`crash ${node}`);
  }

  hang(node: string): Promise<string> {
    return this.#request(`hang ${node}`);
  }

  unhang(node: string): Promise<string> {
    return this.#request(`unhang ${node}`);
  }

  /** Disconnects the node from a network. */
  cut(node: string, network: Network): Promise<string> {
    return this.#request(`cut ${node} ${network}`);
  }

  uncut(node: string, network: Network): Promise<string> {
    return this.#request(`uncut ${node} ${network}`);
  }

  async isOn(node: string): Promise<boolean> {
    return (await this.#request(`status ${node}`)) === 'OK on';
  }

  /** Calls `listener` for each new event until the cluster stops. */
  watch(listener: (event: PowerEvent) => void): void {
    const socket = createConnection(this.#path);
    socket.on('error', () => socket.destroy());
    socket.write('watch\n');
    createInterface({ input: socket }).on('line', (line) => {
      listener(JSON.parse(line) as PowerEvent);
    });
  }

  #request(line: string): Promise<string> {
    return new Promise((resolve, reject) => {
      const socket = createConnection(this.#path);
      socket.once('close', () => {
        reject(new Error(`the power controller did not answer "${line}"`));
      });
      // The interface repeats the errors of its socket.
      createInterface({ input: socket })
        .on('error', reject)
        .once('line', (answer) => {
          socket.destroy();
          if (answer.startsWith('OK')) resolve(answer);
          else reject(new Error(`the power controller refused "${line}": ${answer}`));
        });
      socket.write(`${line}\n`);
    });
  }
}
