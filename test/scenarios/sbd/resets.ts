// Tells why the hosts of a site have restarted.
import { WAIT, type Host } from '../../host-vm/site/host.js';
import { waitFor } from '../../lab/wait-for.js';

/** The watchdog has expired, sbd has used the SysRq key, or systemd has ended an orderly reboot. */
export type Reset = 'watchdog' | 'sysrq' | 'reboot';

async function count(host: Host): Promise<Record<Reset, number>> {
  const console_log = await host.log('console');
  return {
    watchdog: (await host.events()).filter(({ event }) => event === 'WATCHDOG').length,
    sysrq: console_log.split('sysrq: Resetting').length - 1,
    reboot: console_log.split('reboot: Restarting system').length - 1,
  };
}

export class Resets {
  readonly #host: Host;
  readonly #before: Readonly<Record<Reset, number>>;

  private constructor(host: Host, before: Record<Reset, number>) {
    this.#host = host;
    this.#before = before;
  }

  /** Starts counting. */
  static async of(host: Host): Promise<Resets> {
    return new Resets(host, await count(host));
  }

  async list(): Promise<Reset[]> {
    const now = await count(this.#host);
    const kinds = ['watchdog', 'sysrq', 'reboot'] as const;
    return kinds.flatMap((kind) => Array<Reset>(now[kind] - this.#before[kind]).fill(kind));
  }

  /** Waits for a reset. */
  first(): Promise<Reset> {
    return waitFor(`a reset of ${this.#host.name}`, async () => (await this.list())[0], WAIT);
  }
}
