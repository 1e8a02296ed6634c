import type { Logger } from 'pino';
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { awaitExit } from '../../common/process-identity.js';
import type { EngineSession } from '../process/engine-session.js';
import type { StateStore } from '../../state/store.js';
import type { LocalEngine } from '../instance/local-engine.js';

/**
 * Stops the engine gracefully. The caller kills what remains.
 * @returns whether the engine has exited
 */
export async function stopEngine(
  session: EngineSession,
  parts: { readonly stateStore: StateStore; readonly log: Logger },
  local: Pick<LocalEngine, 'observe' | 'seen'>,
): Promise<boolean> {
  const { stateStore, log } = parts;
  let mayStopGracefully = true as boolean;
  const engine = await local.observe(session).catch((error: unknown) => {
    log.warn({ error: messageOf(error) }, 'the engine does not answer; it will be killed');
    mayStopGracefully = false;
    return local.seen;
  });
  if (stateStore.durable) {
    await stateStore.saveAtStop(engine).catch((error: unknown) => {
      // A graceful stop sends an outdate notice, which is unsafe unless state.json records it.
      log.error(messageOf(error));
      mayStopGracefully = false;
    });
  }
  if (mayStopGracefully) {
    await session.stop().catch((error: unknown) => {
      log.warn({ error: messageOf(error) }, 'the engine did not stop gracefully; it will be killed');
      mayStopGracefully = false;
    });
  }
  return mayStopGracefully && (await awaitExit([session.engine], limits.engine_stop_ms, 0)).length === 0;
}
