import { LineChannel } from '../../common/line-channel.js';
import type { Message } from '../../common/message.js';
import type { ShutdownMode } from '../../engine/power-off.js';
import { readAnswer, readStatus, type SupervisorStatus } from './read-status.js';

type Command =
  | {
      readonly command:
        'ping' | 'apply-parameters' | 'force-boot' | 'discard-replica' | 'fencing' | 'freeze' | 'thaw';
    }
  | { readonly command: 'clear-mismatches' | 'want-replica' }
  | { readonly command: 'status'; readonly probe?: boolean }
  | { readonly command: 'disarm'; readonly force: boolean }
  | { readonly command: 'stop'; readonly shutdown_ms: number; readonly shutdown_mode?: ShutdownMode }
  | { readonly command: 'promote' | 'check'; readonly timeout_ms: number }
  | {
      readonly command: 'demote';
      readonly timeout_ms: number;
      readonly shutdown_ms: number;
      readonly shutdown_mode?: ShutdownMode;
    }
  | { readonly command: 'record-backup'; readonly cause: string }
  | { readonly command: 'health'; readonly sick: string | null }
  | { readonly command: 'host'; readonly trouble: string | null };

/** @throws AgentError the supervisor's error, not-running if there is no supervisor, or timeout */
export async function askSupervisor(socket: string, command: Command, timeoutMs: number): Promise<Message> {
  const channel = await LineChannel.open(socket, 'the supervisor', timeoutMs);
  try {
    return readAnswer(await channel.request(command, timeoutMs));
  } finally {
    channel.close();
  }
}

/** @throws AgentError like askSupervisor */
export async function supervisorStatus(socket: string, timeoutMs: number): Promise<SupervisorStatus> {
  return readStatus(await askSupervisor(socket, { command: 'status' }, timeoutMs));
}
