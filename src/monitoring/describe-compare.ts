// The state of sync_mode=compare, for `kemari status`.
import type { ReportedEngineStatus } from '../engine/messages.js';

type CompareStatus = NonNullable<ReportedEngineStatus['compare']>;

/** Explanations of `compare.fallback`. Other engine versions may report other reasons. */
const reasons = new Map([
  ['different', 'the two guests send different replies'],
  ['connection', 'the guest opens or resets connections too often'],
  ['not-tcp', 'the guest sends too much other than TCP'],
  ['flush', 'the guest flushes its disks too often for flush=strict'],
  ['slow', 'the follower is slower than checkpoints'],
  ['overflow', 'the traffic exceeds the buffers of the comparison'],
  ['starting', 'the follower is starting'],
  ['peer-mode', 'the secondary has another sync_mode'],
]);

/** The share of packets that needed no checkpoint while the pair compared, or null without any. */
function matchedShare({ matched_packets, unmatched_packets }: CompareStatus): number | null {
  const packets = matched_packets + unmatched_packets;
  return packets > 0 ? matched_packets / packets : null;
}

/** Names the mode in effect, and the reason if that is not compare mode. */
export function describeCompare(status: CompareStatus): string {
  const { active, fallback, detail } = status;
  const reason = fallback === null ? '' : ` (${detail ?? reasons.get(fallback) ?? fallback})`;
  const share = matchedShare(status);
  const matched = share === null ? '' : `, ${Math.floor(share * 1000) / 10}% of the compared packets matched`;
  return `${active ? 'compare' : `adaptive instead of compare${reason}`}${matched}`;
}
