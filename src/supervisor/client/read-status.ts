import { AgentError, errorCodes, type ErrorCode } from '../../common/error.js';
import type { Message } from '../../common/message.js';
import type { Flow } from '../health/output-flow.js';
import type { StatusReply } from './status-reply.js';

/**
 * The supervisor's status reply. Every monitor parses it, so this module avoids loading a schema library. Both ends
 * belong to one installation, and only the fields in use are validated.
 */
export interface SupervisorStatus extends Pick<StatusReply, 'monitor' | 'failure' | 'sick' | 'flow'> {
  readonly phase: string;
  /** The complete reply. A supervisor of an earlier release omits some fields. */
  readonly details: Partial<StatusReply>;
}

function isObject(value: unknown): value is Message {
  return typeof value === 'object' && value !== null;
}

function errorCode(value: unknown): ErrorCode {
  return errorCodes.find((code) => code === value) ?? 'protocol';
}

/** @throws AgentError the error in the reply */
export function readAnswer(reply: Message): Message {
  if (isObject(reply['ok'])) return reply['ok'];
  const error = reply['error'];
  if (isObject(error) && typeof error['message'] === 'string') {
    throw new AgentError(errorCode(error['code']), error['message']);
  }
  throw new AgentError('protocol', 'invalid supervisor reply: it has neither a result nor an error');
}

/** Treats missing fields as suspended output. */
function flowOf(value: unknown): Flow {
  const { flowing_ms, braked, generation } = isObject(value) ? value : {};
  return {
    flowing_ms: typeof flowing_ms === 'number' ? flowing_ms : null,
    braked: braked !== false,
    generation: typeof generation === 'number' ? generation : 0,
  };
}

/** @throws AgentError protocol */
export function readStatus(details: Message): SupervisorStatus {
  const { phase, monitor, failure, sick, flow } = details as Readonly<Partial<Record<string, unknown>>>;
  if (
    typeof phase !== 'string' ||
    !isObject(monitor) ||
    typeof monitor['code'] !== 'number' ||
    typeof monitor['recurring'] !== 'number'
  ) {
    throw new AgentError(
      'protocol',
      "the supervisor's status has an incompatible format: stop and start the resource",
    );
  }
  const { code, recurring, first, reason } = monitor;
  return {
    phase,
    monitor: {
      code,
      recurring,
      // The supervisor omits this field if it equals `code`.
      first: typeof first === 'number' ? first : code,
      reason: typeof reason === 'string' ? reason : null,
    },
    failure:
      isObject(failure) && typeof failure['message'] === 'string'
        ? { code: errorCode(failure['code']), message: failure['message'] }
        : null,
    sick: typeof sick === 'string' ? sick : null,
    flow: flowOf(flow),
    details,
  };
}
