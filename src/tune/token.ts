// Chooses Corosync's token timeout. Pure.
import {
  CONSENSUS_FACTOR,
  DEFAULT_TIMERS,
  numberOf,
  timersOf,
  type Cmap,
  type Timers,
} from '../pacemaker/corosync-timers.js';
import { hangThresholdOf } from '../pacemaker/hang-threshold.js';
import type { Advice, Change, CommandLine, TimerPlan } from './change.js';
import { clusterObstacle } from './cluster-obstacle.js';
import type { TuneEvidence } from './evidence.js';
import { RELOAD, linksOf, pingObstacle, pingTimerChanges } from './ping-timers.js';

/** Corosync's own default before version 3.1. */
export const DEFAULT_TOKEN_MS = 1000;
/** With a shorter token, Corosync would expel a node before knet has left a failed link. */
export const TOKEN_RANGE_MS = { min: 300, max: 60_000 } as const;

/** The defaults of corosync.conf(5) and corosync-qdevice(8). */
const COROSYNC = { ...DEFAULT_TIMERS, coefficient_ms: 650, retransmits: 4, join_ms: 50 };
/** Corosync refuses to start with a shorter timeout. */
const SHORTEST_TIMER_MS = 30;
/** Larger clusters keep their token_coefficient. */
const SMALL_CLUSTER_NODES = 5;
const SBD_RISK =
  ' SBD resets every node that stays without quorum, so a stall of the whole network can end all guests.';

/** @param requested_ms the value of `--token`. Without it, the token never gets longer. */
export function planToken(evidence: TuneEvidence, requested_ms: number | undefined): TimerPlan {
  const { cmap, settings } = evidence;
  const now = timersOf(cmap);
  const nodes = settings.nodes.length;
  const configured_ms = numberOf(cmap, 'totem.token', COROSYNC.token_ms);
  const base_ms = requested_ms ?? Math.min(configured_ms, DEFAULT_TOKEN_MS);
  const coefficient_ms = numberOf(cmap, 'totem.token_coefficient', COROSYNC.coefficient_ms);
  const token_ms = base_ms + (nodes > SMALL_CLUSTER_NODES ? (nodes - 2) * coefficient_ms : 0);
  const derived_ms = Math.round(CONSENSUS_FACTOR * token_ms);
  const mayBeShort = nodes === 2 && (token_ms >= DEFAULT_TOKEN_MS || linksOf(cmap).length < 2);
  const keepsConsensus =
    cmap.has('totem.consensus') &&
    (now.consensus_ms === derived_ms || (mayBeShort && now.consensus_ms < derived_ms));
  const timers = { ...now, token_ms, consensus_ms: keepsConsensus ? now.consensus_ms : derived_ms };
  const isShorter = token_ms + timers.consensus_ms < now.token_ms + now.consensus_ms;
  const isSame = token_ms === now.token_ms && timers.consensus_ms === now.consensus_ms;
  if (requested_ms === undefined ? !isShorter : isSame) return { timers: now, changes: [], advice: [] };

  const obstacle =
    clusterObstacle(evidence) ??
    totemObstacle(cmap, timers) ??
    pingObstacle(cmap, token_ms, timers.consensus_ms) ??
    (requested_ms === undefined ? deliberateToken(configured_ms) : undefined);
  if (obstacle) return { timers: now, changes: [], advice: [{ refused: 'token', ...obstacle }] };

  // pcs removes an option that has an empty value.
  const options = Object.entries({
    token: `${base_ms}`,
    ...(nodes > 2 && nodes <= SMALL_CLUSTER_NODES && coefficient_ms > 0 && { token_coefficient: '0' }),
    ...(cmap.has('totem.consensus') && !keepsConsensus && { consensus: '' }),
  });
  const update = (pairs: string[]): CommandLine => ['pcs', 'cluster', 'config', 'update', 'totem', ...pairs];
  const edits = options.map(([name, value]) => (value === '' ? `remove ${name}` : `set ${name}: ${value}`));
  const hang = describeHangThreshold(now.token_ms, token_ms);
  const change: Change = {
    id: 'token',
    summary: `Change Corosync's token timeout from ${now.token_ms} ms to ${token_ms} ms`,
    benefit: `Corosync detects a failed node after ${token_ms + timers.consensus_ms} ms instead of ${now.token_ms + now.consensus_ms} ms.${hang.benefit}`,
    risk: `A node that stalls for longer than the new detection time is fenced. That can cost an unprotected guest. A slightly shorter stall of its network has the same effect.${evidence.uses_sbd ? SBD_RISK : ''}${hang.risk}${token_ms < DEFAULT_TOKEN_MS ? ' This token needs physical hosts and a network that only Corosync uses.' : ''}`,
    other_resources:
      'The same detection time applies to all resources. Those on a fenced node restart elsewhere.',
    // A reload derives knet's ping timers from the previous token, so a second one must follow that of pcs.
    commands: [update(options.map(([name, value]) => `${name}=${value}`)), RELOAD],
    undo: [update(options.map(([name]) => `${name}=${cmap.get(`totem.${name}`) ?? ''}`)), RELOAD],
    without_pcsd: `in the totem section of /etc/corosync/corosync.conf on every node, ${edits.join(', ')}; then run this twice on one node: ${RELOAD.join(' ')}`,
    expected: { 'runtime.config.totem.token': token_ms },
  };
  return { timers, changes: [...pingTimerChanges(cmap, token_ms), change], advice: [] };
}

/** The sentences for the threshold that follows the token. They are empty if it stays the same. */
function describeHangThreshold(old_token_ms: number, token_ms: number): Pick<Change, 'benefit' | 'risk'> {
  const before_ms = hangThresholdOf(old_token_ms);
  const after_ms = hangThresholdOf(token_ms);
  if (after_ms === before_ms) return { benefit: '', risk: '' };
  return {
    benefit: ` Kemari ends a hung primary after ${after_ms} ms instead of ${before_ms} ms.`,
    risk: ` A guest whose engine or QEMU is stopped for ${after_ms} ms fails over, and is unprotected until a resync has ended.`,
  };
}

/** Finds explicit values in corosync.conf that do not fit the new timers. */
function totemObstacle(cmap: Cmap, { token_ms, consensus_ms }: Timers): Advice | undefined {
  const totem = (name: string, fallback = 0) => numberOf(cmap, `totem.${name}`, fallback);
  const retransmits = totem('token_retransmits_before_loss_const', COROSYNC.retransmits);
  const conflicts = {
    token_retransmit: cmap.has('totem.token_retransmit'),
    hold: cmap.has('totem.hold'),
    token_retransmits_before_loss_const: token_ms / (retransmits + 0.2) < SHORTEST_TIMER_MS,
    join: totem('join', COROSYNC.join_ms) >= consensus_ms,
    send_join: totem('join', COROSYNC.join_ms) + totem('send_join') >= consensus_ms,
  };
  const [name] = Object.entries(conflicts).find(([, isConflict]) => isConflict) ?? [];
  if (name !== undefined)
    return {
      reason: `corosync.conf sets ${name}, which may not fit a token of ${token_ms} ms`,
      next_step: `remove it, then run kemari tune again: pcs cluster config update totem ${name}=`,
    };
  return undefined;
}

function deliberateToken(configured_ms: number): Advice | undefined {
  if (configured_ms <= COROSYNC.token_ms) return undefined;
  return {
    reason: `corosync.conf raises the token to ${configured_ms} ms, which suggests hosts or a network that can stall`,
    next_step: `if they do not: kemari tune --token ${DEFAULT_TOKEN_MS}`,
  };
}
