// How long a hung primary may be silent before its supervisor ends it. The threshold follows Corosync's token timeout, because that
// timeout already states which stalls the administrator expects of the hosts.
import { limits } from '../common/limits.js';
import { parseCmap } from './corosync-links.js';
import { corosyncMap } from './tools.js';

/** Pure. */
export function hangThresholdOf(token_ms: number): number {
  return Math.min(Math.max(token_ms, limits.hang_min_ms), limits.hang_max_ms);
}

/** @throws AgentError if Corosync does not answer */
export async function readHangThreshold(): Promise<number> {
  const token_ms = Number(parseCmap(await corosyncMap()).get('runtime.config.totem.token'));
  return hangThresholdOf(token_ms || Infinity);
}
