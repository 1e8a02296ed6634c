// Graceful shutdown of a guest, by ACPI or through the guest agent.
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../common/clock.js';
import { limits } from '../common/limits.js';
import { isPausedForPeer, runsGuest, type EngineStatus, type TuningChange } from './messages.js';

export type ShutdownMode = 'acpi' | 'agent';

/** The engine commands that a shutdown needs. */
export interface GuestOwner {
  status(): Promise<EngineStatus>;
  configure(change: TuningChange): Promise<void>;
  pressPowerButton(): Promise<void>;
  agentShutdown(): Promise<void>;
}

/** Sends the shutdown request and does not wait for the guest. */
export async function requestShutdown(
  owner: Pick<GuestOwner, 'pressPowerButton' | 'agentShutdown'>,
  mode: ShutdownMode,
): Promise<void> {
  await (mode === 'agent' ? owner.agentShutdown() : owner.pressPowerButton());
}

/** Requests a shutdown. @returns false if no guest runs here */
export async function askToPowerOff(owner: GuestOwner, mode: ShutdownMode): Promise<boolean> {
  const engine = await owner.status();
  if (!runsGuest(engine.state)) return false;
  // Resume a paused guest, so that it can handle the request.
  if (isPausedForPeer(engine)) await owner.configure({ freeze_timeout_ms: 0, commit: 'pipelined' });
  await requestShutdown(owner, mode);
  return true;
}

/** Without a link, the shutdown is not acknowledged. The guest then appears as paused without a reason. */
export function isOff({ state, guest, paused_for }: EngineStatus): boolean {
  return state === 'ended' || (state === 'frozen' && guest === 'paused' && paused_for === null);
}

/** Returns a function for the polls that follow a shutdown request. It repeats the request when that is due. */
export function shutdownRepeater(owner: GuestOwner, mode: ShutdownMode): () => Promise<void> {
  let askedAt = monotonic();
  return async () => {
    if (monotonic() - askedAt < limits.shutdown_repeat_ms) return;
    askedAt = monotonic();
    // The guest may have just powered off. An error must not cut a running shutdown short.
    await requestShutdown(owner, mode).catch(() => undefined);
  };
}

/**
 * Waits for the guest to power off after a request, and passes each status to `see`.
 * @returns false on timeout
 */
export async function hasPoweredOff(
  owner: GuestOwner,
  mode: ShutdownMode,
  deadline: number,
  see: (engine: EngineStatus) => Promise<void> = () => Promise.resolve(),
): Promise<boolean> {
  const repeat = shutdownRepeater(owner, mode);
  while (monotonic() < deadline) {
    const engine = await owner.status();
    if (isOff(engine)) return true;
    await see(engine);
    await repeat();
    await sleep(limits.shutdown_poll_ms);
  }
  return false;
}
