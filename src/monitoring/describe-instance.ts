import { formatBytes } from '../common/format-bytes.js';
import { printable } from '../common/printable.js';
import { formatTimestamp } from '../common/timestamp.js';
import type { Drive, ReportedEngineStatus } from '../engine/messages.js';
import { describeCompare } from './describe-compare.js';
import type { InstanceStatus } from './local-instance.js';

/** A row with `is_detail` repeats the VM's summary, or shows an internal value that needs no action. */
type Row = readonly [name: string, value: string, is_detail?: boolean];

const detail = (name: string, value: string): Row => [name, value, true];

/** Formats the status of one instance on this node. Returns an empty string if it adds nothing to the VM's summary. */
export function describeInstance(status: InstanceStatus, isVerbose = false): string {
  const { resource, node, phase = 'none', engine, frozen_since_ms } = status;
  if (status.denied) return `${resource ?? ''}: only root may see the instances on this node`;
  const rows: Row[] = engine
    ? engineRows(engine, frozen_since_ms)
    : [['state', phase === 'none' ? 'not running' : phase]];
  rows.push(...settingRows(status), ...supervisorRows(status));
  const isInNote = (value: string) => status.monitor?.reason?.includes(value) === true;
  const shown = rows.filter(
    ([name, value, is_detail = name === 'last error' && isInNote(value)]) => isVerbose || !is_detail,
  );
  if (shown.length === 0) return '';
  const heading = [resource, node].filter(Boolean).join(' on ');
  return [heading, ...shown.map(([name, value]) => `  ${name.padEnd(12)} ${value}`)]
    .map(printable)
    .join('\n');
}

/** Formats the progress of the initial sync. */
function describeProgress(progress: NonNullable<ReportedEngineStatus['sync_progress']>): string {
  const { remaining_seconds: seconds, brake_percent: brake } = progress;
  return [
    `${progress.percent}%`,
    `round ${progress.round}`,
    `${formatBytes(progress.bytes_per_second)}/s`,
    `${formatBytes(progress.remaining_bytes)} left`,
    ...(typeof seconds === 'number' ? [`about ${seconds} s`] : []),
    ...(brake > 0 ? [`the guest is paused ${brake}% of the time to let the link keep up`] : []),
  ].join(', ');
}

function describeScrub(scrub: NonNullable<ReportedEngineStatus['scrub']>): string {
  const percent = Math.floor((100 * scrub.compared_pages) / scrub.pages);
  if (scrub.pass_ended_ms === null) return `the first pass is at ${percent}%`;
  return `the last pass ended at ${formatTimestamp(scrub.pass_ended_ms)}; the next is at ${percent}%`;
}

function referenceRows({ role, totals, tuning }: ReportedEngineStatus): Row[] {
  if (role !== 'primary' || totals?.references === undefined) return [];
  if (tuning.references === false) return [detail('references', 'off')];
  const { sent, read_blocks } = totals.references;
  const [saved, read] = [formatBytes(sent * 4096), formatBytes(read_blocks * 4096)];
  return [detail('references', `${sent} sent instead of ${saved}; the secondary was asked to read ${read}`)];
}

function describeDrive(drive: Drive): string {
  if (drive.kind === 'cdrom') return `${drive.name} ${drive.medium ?? 'empty'}`;
  return `${drive.name} ${formatBytes(drive.bytes)}`;
}

const slowedBy = new Map([
  ['pauses', 'checkpoint pauses'],
  ['encoding', "encoding on this node's CPUs"],
  ['link', 'waits for the sync link or the secondary'],
  ['disks', 'waits for its disks'],
]);

/** Explanations of `paused_for`. Other engine versions may report other reasons. */
const pausedFor = new Map([
  ['freeze', 'freeze_timeout expired; the guest resumes when the peer reconnects or is confirmed outdated'],
  ['hold', 'buffered output is approaching hold_mib, or this node is low on memory'],
  [
    'ack',
    'commit is sync; the guest resumes when the peer acknowledges the checkpoint or is confirmed outdated',
  ],
  [
    'epoch',
    'it has reached epoch_age or epoch_mib (without a link: sixteen times epoch_mib), and the last checkpoint is not acknowledged',
  ],
]);

/** Explanations of `suspend`. */
const suspendModes = new Map([
  ['transparent', 'transparent: the guest does not take part in checkpoints'],
  [
    'cooperative',
    'SLOW: the guest has PV drivers and suspends itself for each checkpoint; boot Linux with nopv (see docs/xen.md)',
  ],
  [
    'unavailable',
    'UNAVAILABLE: the guest is booting or does not answer suspend requests; if this lasts, run kemari reset and boot Linux with nopv (see docs/xen.md)',
  ],
]);

/** The engine gives a reason only if it could not use its first choice. */
function choiceRow(name: string, choice: string, reason: string | null | undefined): Row {
  return typeof reason === 'string' ? [name, `${choice}: ${reason}`] : detail(name, choice);
}

function engineRows(engine: ReportedEngineStatus, since: number | null | undefined): Row[] {
  const { peer, journal, pause_us: pause, sync_progress: progress } = engine;
  const moment =
    typeof since === 'number' && Number.isSafeInteger(since) ? ` since ${formatTimestamp(since)}` : '';
  const rows: Row[] = [detail('state', `${engine.role}, ${engine.state}${moment}`)];
  if (progress) rows.push(['sync', describeProgress(progress)]);
  if (journal) rows.push(['journal', `${journal.state}, ${formatBytes(journal.bytes)}`]);
  rows.push(detail('generation', `${engine.generation}, epoch ${engine.epoch}`));
  const link = peer.connected ? 'connected' : 'not connected';
  rows.push(['peer', `${peer.node ?? 'the other node'}, ${link}`, peer.connected]);
  if (engine.transport === 'plain') rows.push(['sync link', 'NOT ENCRYPTED (transport plain)']);
  if (engine.rdma)
    rows.push([
      'rdma',
      engine.rdma.active ? 'the sync link uses SMC-R' : `the sync link uses TCP: ${engine.rdma.reason ?? ''}`,
    ]);
  if (engine.compare) rows.push(['sync mode', describeCompare(engine.compare)]);
  if (engine.follower !== undefined) rows.push(['follower', engine.follower]);
  rows.push(detail('checkpoints', String(engine.checkpoints)), ...referenceRows(engine));
  if (engine.scrub) rows.push(['scrub', describeScrub(engine.scrub)]);
  if (pause) rows.push(detail('pause', `p50 ${pause.p50} us, p99 ${pause.p99} us`));
  const waits = pausedFor.get(engine.paused_for ?? '');
  if (waits !== undefined) rows.push(['guest', `paused: ${waits}`]);
  if (engine.slowdown) {
    const { cause, percent } = engine.slowdown;
    rows.push([
      'slowdown',
      `the guest loses ${percent}% of its time, mainly to ${slowedBy.get(cause) ?? cause}`,
    ]);
  }
  if (engine.checkpoint_bound === true)
    rows.push([
      'warning',
      'checkpoints are the bottleneck, and the guest gets little run time: see docs/troubleshooting.md',
    ]);
  const crashes = engine.totals?.crashes ?? 0;
  if (crashes > 0) rows.push(['crashes', `${crashes} (guest panics and watchdog timeouts on this node)`]);
  const resets = engine.totals?.resets ?? 0;
  if (resets > 0) rows.push(['resets', `${resets} (reboots and resets of the guest on this node)`]);
  if (engine.paused_percent !== null)
    rows.push(detail('paused', `${engine.paused_percent}% of the last seconds`));
  if (engine.guest_lag_ms !== null)
    rows.push(detail('guest time', `${engine.guest_lag_ms} ms behind the host's`));
  rows.push(choiceRow('accelerator', engine.accel, engine.accel_reason));
  rows.push(choiceRow('tracker', engine.tracker, engine.tracker_reason));
  if (engine.suspend !== undefined)
    rows.push([
      'suspend',
      suspendModes.get(engine.suspend) ?? engine.suspend,
      engine.suspend === 'transparent',
    ]);
  if (engine.drives) rows.push(['drives', engine.drives.map(describeDrive).join(', ')]);
  for (const { device, state, reason } of engine.ports ?? [])
    if (state !== 'up') rows.push(['network', `${device} ${state}: ${reason ?? ''}`]);
  if (engine.ports_error !== undefined) rows.push(['network', `not checked: ${engine.ports_error}`]);
  for (const { message } of engine.errors ?? []) rows.push(['last error', message]);
  return rows;
}

function settingRows(status: InstanceStatus): Row[] {
  const { sync_endpoint: endpoint, rejected_parameters = {} } = status;
  const rows: Row[] = [];
  if (endpoint) rows.push(detail('sync address', `${endpoint.address} port ${endpoint.port}`));
  if (typeof endpoint?.corosync_link === 'number')
    rows.push([
      'warning',
      `checkpoints share Corosync link ${endpoint.corosync_link} and can delay cluster traffic: set sync_address to a dedicated network`,
    ]);
  for (const [name, reason] of Object.entries(rejected_parameters))
    rows.push(['rejected', `${name} keeps its previous value: ${reason}`]);
  return rows;
}

function supervisorRows(status: InstanceStatus): Row[] {
  const { durable, promotion_score, host_trouble, sick, monitor, failure, witness } = status;
  const rows: Row[] = [];
  if (durable)
    rows.push(
      detail('on disk', `generation ${durable.generation}, owner ${durable.owner ?? '-'}, ${durable.sync}`),
    );
  if (witness) rows.push(detail('witness', witness.armed ? 'armed' : `not armed: ${witness.reason ?? ''}`));
  if (promotion_score !== undefined) rows.push(detail('score', promotion_score ?? 'none'));
  if (typeof host_trouble === 'string') rows.push(['host', `WARNING: ${host_trouble}`]);
  if (typeof status.replica_warning === 'string')
    rows.push(['failover', `WARNING: ${status.replica_warning}`]);
  if (typeof sick === 'string') rows.push(['guest', `UNHEALTHY: ${sick}`]);
  if (typeof monitor?.reason === 'string') rows.push(['note', monitor.reason]);
  if (failure) rows.push(['failure', failure.message]);
  return rows;
}
