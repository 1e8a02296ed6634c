import type { JournalSettings } from '../../engine/messages.js';
import type { NewGeneration } from '../../fencing/promotion/decide-promotion.js';
import type { EngineSession } from '../process/engine-session.js';
import type { StateStore } from '../../state/store.js';

/**
 * Resumes the guest from the local copy. The last epoch's disk writes must complete before the new generation starts.
 * @param connections the connection count at the time of the decision. The engine refuses if it has changed.
 * @param journal see `EngineClient.takeOverDisks`
 * @throws AgentError the engine's error, or state-unusable
 */
export async function resumeGuest(
  session: EngineSession,
  stateStore: StateStore,
  begun: NewGeneration,
  timeoutMs: number,
  { connections, journal }: { connections?: number; journal?: JournalSettings | undefined } = {},
): Promise<void> {
  const { generation } = begun;
  await session.takeOverDisks(generation, timeoutMs, connections, journal);
  await stateStore.beginGeneration(begun, () => session.promote('hot', generation, timeoutMs, connections));
}
