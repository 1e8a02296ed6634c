// Drives virt-manager on an X server without a window manager.
import type { Place } from '../../lab/place.js';
import { waitFor } from '../../lab/wait-for.js';
import { background, WAIT, waitForText } from './site.js';

const ENVIRONMENT = ['env', 'DISPLAY=:7', 'NO_AT_BRIDGE=1', 'GSETTINGS_BACKEND=memory'];

export class VirtManager {
  readonly #host: Place;
  /** Reads the debug log. */
  readonly log: () => Promise<string>;

  private constructor(host: Place, log: () => Promise<string>) {
    this.#host = host;
    this.log = log;
  }

  static async start(host: Place, uri: string, ...options: readonly string[]): Promise<VirtManager> {
    await background(host, 'xvfb', [
      'Xvfb',
      ':7',
      '-screen',
      '0',
      '1280x640x24',
      '-nolisten',
      'tcp',
      '-noreset',
    ]);
    await waitFor('the X server', () => host.run([...ENVIRONMENT, 'xdotool', 'getmouselocation']), WAIT);
    const command = [...ENVIRONMENT, 'virt-manager', '--debug', '--connect', uri, ...options];
    return new VirtManager(host, await background(host, 'virt-manager', command));
  }

  xdotool(...words: readonly string[]): Promise<string> {
    return this.#host.run([...ENVIRONMENT, 'xdotool', ...words]);
  }

  logs(pattern: RegExp): Promise<string> {
    return waitForText(this.log, pattern);
  }

  /** Waits until the number of visible windows is `count`, then gives the focus to the newest one and returns its id. */
  async focusWindow(count: number): Promise<string> {
    const find = async () => {
      const windows = (await this.xdotool('search', '--onlyvisible', '--class', 'virt-manager')).split('\n');
      if (windows.length !== count)
        throw new Error(`${windows.length} windows: ${(await this.log()).slice(-4000)}`);
      return String(Math.max(...windows.map(Number)));
    };
    const window = await waitFor(`${count} windows`, find, WAIT);
    await this.xdotool('windowfocus', '--sync', window);
    return window;
  }

  /** virt-manager exits with its X server. */
  async stop(): Promise<void> {
    await this.#host.run([
      'sh',
      '-c',
      'kill $(cat /tmp/.X7-lock); while [ -e /tmp/.X7-lock ]; do sleep 0.1; done',
    ]);
  }
}
