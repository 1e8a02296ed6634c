// Ends an instance whose engine or QEMU has received SIGTERM. A host shutdown sends it if Pacemaker has left the instance
// running, as in maintenance mode. Both processes block the signal, so it stays pending, also for a later supervisor.
import { AgentError, messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { hasPendingSigterm } from '../../common/process-identity.js';
import type { EngineSession } from '../process/engine-session.js';
import type { ResourceState } from '../instance/resource-state.js';
import { valuesInEffect } from '../cluster/values-in-effect.js';
import type { SupervisorParts } from '../cluster/parts.js';
import type { Stopper } from './stop.js';

export class SigtermWatch {
  readonly #parts: SupervisorParts;
  readonly #state: ResourceState;
  readonly #stopper: Stopper;
  #result: Promise<boolean> | undefined;

  constructor(parts: SupervisorParts, state: ResourceState, stopper: Stopper) {
    this.#parts = parts;
    this.#state = state;
    this.#stopper = stopper;
  }

  /**
   * Acts once on a pending signal. Never throws.
   * @returns whether the instance has stopped, so that the supervisor has nothing left to report
   */
  async check(): Promise<boolean> {
    const { session } = this.#state.local;
    const isSignalled = [session?.engine, session?.qemu].some((one) => one && hasPendingSigterm(one));
    if (session && isSignalled)
      this.#result ??= this.#end(session).catch((error: unknown) => {
        this.#parts.log.error(`failed to stop after SIGTERM: ${messageOf(error)}`);
        return false;
      });
    return (await this.#result) ?? false;
  }

  async #end(session: EngineSession): Promise<boolean> {
    const engine = await session.status().catch(() => undefined);
    const mayHaveReplica =
      !engine ||
      (['protected', 'frozen'].includes(engine.state) &&
        this.#parts.store.model.outdate_notice !== engine.generation);
    // A shutdown of the guest would end its replica too. After a kill, Pacemaker can promote that replica.
    if (!this.#parts.store.isIn('stop') && mayHaveReplica) {
      this.#state.abandon(new AgentError('engine-failed', 'the engine or QEMU received SIGTERM'));
      await this.#state.queue.run(() => Promise.resolve());
      return false;
    }
    this.#parts.log.warn('the engine or QEMU received SIGTERM; stopping the instance');
    const { force_stop, shutdown_mode } = await valuesInEffect(
      this.#parts.paths,
      'force_stop',
      'shutdown_mode',
    );
    await this.#stopper.stop(force_stop ? 0 : limits.sigterm_shutdown_ms, shutdown_mode);
    return true;
  }
}
