import { printable } from '../common/printable.js';
import { formatTimestamp } from '../common/timestamp.js';
import { detailsOf, formatDuration } from '../history/describe.js';
import type { HistorySummary } from '../history/timeline.js';
import type { Hazard } from '../pacemaker/hazards.js';
import type { WitnessStatus } from '../state/witness-attribute.js';
import { describeMissingMedium } from './missing-media.js';
import type { Protection, VmOverview } from './overview.js';

/** For example `vm1: NOT PROTECTED (frozen) since 2026-01-02 03:04:05Z`. */
export function headline(resource: string, { state, since_ms, turned_off }: Protection): string {
  const isPlain = state === 'protected' || state === 'stopped';
  const kind = turned_off ? 'turned off' : state;
  const label = isPlain ? state : `NOT PROTECTED${kind === 'unprotected' ? '' : ` (${kind})`}`;
  return `${resource}: ${label}${since_ms === null ? '' : ` since ${formatTimestamp(since_ms)}`}`;
}

function witnessRows({ armed, host, reason, failover_waits }: WitnessStatus): [string, string | null][] {
  return [
    ['witness', armed ? ['armed', host].filter(Boolean).join(', ') : `NOT ARMED: ${reason ?? ''}`],
    ['failover', failover_waits && `waits for fencing: ${failover_waits}`],
  ];
}

/** The later of the last failover and the last cold boot, and the last backup. */
function historyRows(history: HistorySummary): [string, string | null][] {
  const { last_failover: failover, last_cold_boot: boot, last_backup: backup, backup_age_ms = 0 } = history;
  const start = (boot?.time_ms ?? -1) > (failover?.time_ms ?? -1) ? boot : failover;
  return [
    [
      start === boot ? 'cold boot' : 'failed over',
      start ? `${formatTimestamp(start.time_ms)} ${detailsOf(start)}` : null,
    ],
    [
      'last backup',
      backup ? `${formatTimestamp(backup.time_ms)}, ${formatDuration(backup_age_ms)} ago` : null,
    ],
  ];
}

/** Formats the protection of one VM, its state on each node, and its hazards. */
export function summarize(
  { resource, protection }: Pick<VmOverview, 'resource' | 'protection'>,
  hazards: readonly Hazard[] = [],
  history?: HistorySummary,
): string {
  const { reason, next_step, nodes, witness, pending_action, missing_media = [] } = protection;
  const rows: (readonly [string, string | null])[] = [
    ['reason', reason],
    ['Pacemaker', pending_action === undefined ? null : `waits for ${pending_action}`],
    ['next step', next_step],
    ...nodes.map(({ node, role, status }) => [node, role === null ? status : `${role}, ${status}`] as const),
    ...(witness ? witnessRows(witness) : []),
    ...(history ? historyRows(history) : []),
    ...missing_media.map((one) => ['CD-ROM', describeMissingMedium(one)] as const),
    ...nodes.map(
      ({ node, last_failure }) => ['last failure', last_failure && `${node}, ${last_failure}`] as const,
    ),
    ...nodes.flatMap(({ node, pending_changes: changes }) =>
      changes
        ? [['pending', `${changes.join(', ')} (applied at the next cold boot on ${node})`] as const]
        : [],
    ),
    ...hazards.flatMap(
      (one) =>
        [
          ['HAZARD', one.reason],
          ['next step', one.next_step],
        ] as const,
    ),
  ];
  const lines = rows.flatMap(([name, value]) => (value === null ? [] : [`  ${name.padEnd(12)} ${value}`]));
  return [headline(resource, protection), ...lines].map(printable).join('\n');
}
