import { setTimeout as sleep } from 'node:timers/promises';
import { limits } from '../../common/limits.js';
import type { ResourcePaths } from '../../common/paths.js';
import { askSupervisor } from './client.js';

export interface Watch {
  /** Stops the watch and waits for a pending kill. */
  end(): Promise<void>;
}

/**
 * Pings the supervisor during a slow request and kills it if it hangs. The request then fails immediately, and the
 * caller can retry with a new supervisor.
 */
export function watchSupervisor(paths: ResourcePaths): Watch {
  let stopped = false as boolean;
  let killing = Promise.resolve();
  const ping = async (): Promise<void> => {
    try {
      await askSupervisor(paths.supervisor_socket, { command: 'ping' }, limits.ping_ms);
    } catch (error) {
      if (stopped) return;
      const { killHungSupervisor } = await import('./await-supervisor.js');
      killing = killHungSupervisor(paths, error);
      await killing;
    }
  };
  void (async () => {
    for (;;) {
      await sleep(limits.slow_request_ms, undefined, { ref: false });
      if (stopped) return;
      await ping();
    }
  })();
  return {
    async end() {
      stopped = true;
      await killing;
    },
  };
}
