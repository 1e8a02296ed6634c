import { exitCode } from '../pacemaker/exit-codes.js';
import { AgentError, quote } from '../common/error.js';
import type { Environment } from '../common/paths.js';
import { printable } from '../common/printable.js';
import { writeAll } from '../common/write-all.js';
import { formatTimestamp } from '../supervisor/cluster/status-attribute.js';
import { resourceOfArgument } from '../actions/context.js';
import { readOverview, type Overview, type VmOverview } from '../monitoring/overview.js';
import { readHazards, type Hazards } from '../monitoring/read-hazards.js';
import { summarize } from '../monitoring/summary.js';
import { awaitProtection, obstacles } from './check-protection.js';

export interface StatusOptions {
  readonly resource: string | undefined;
  readonly json: boolean;
  /** With `json`, also lists the VMs that have no instance on this node. */
  readonly all: boolean;
  readonly check: boolean;
  readonly wait: boolean;
  /** The limit of `wait` in seconds. */
  readonly timeout: string | undefined;
}

/**
 * `kemari status`: prints the protection of every VM, and the details of the instances on this node.
 * @returns 7 if no instance runs here; with `check` or `wait`, 1 unless all VMs are protected; with `check`,
 * also 1 if there is a hazard
 */
export async function status(options: StatusOptions, env: Environment): Promise<number> {
  const resource = options.resource === undefined ? undefined : resourceOfArgument(options.resource, env);
  const timeout_ms = timeoutOf(options);
  const overview = await (options.wait
    ? awaitProtection(env, resource, timeout_ms)
    : readOverview(env, resource));
  const hazards = await readHazards(overview);
  const isCheck = options.check || options.wait;
  if (options.json) {
    const listed = overview.vms
      .filter(({ is_local }) => is_local || isCheck || options.all || resource !== undefined)
      .map((vm) => ({
        ...vm.local.details,
        protection: vm.protection,
        hazards: hazards.get(vm.resource) ?? [],
      }));
    writeAll(1, `${JSON.stringify(resource === undefined ? listed : listed[0])}\n`);
  } else writeAll(1, `${format(overview, hazards, isCheck)}\n`);
  // A hazard does not pass by itself, so `--wait` alone ignores it.
  if (options.check && [...hazards.values()].some((list) => list.length > 0)) return exitCode.generic;
  if (isCheck)
    return obstacles(overview, resource !== undefined).length === 0 ? exitCode.ok : exitCode.generic;
  return overview.vms.some(({ local }) => local.details['phase'] !== 'none')
    ? exitCode.ok
    : exitCode.not_running;
}

function timeoutOf({ wait, timeout }: StatusOptions): number {
  if (timeout === undefined) return Infinity;
  if (!wait) throw new AgentError('unknown-command', '--timeout needs --wait: see kemari status --help');
  if (/^\d{1,7}s?$/.test(timeout)) return Number.parseInt(timeout, 10) * 1000;
  throw new AgentError(
    'unknown-command',
    `invalid --timeout "${quote(timeout)}": give a whole number of seconds`,
  );
}

function format({ cluster, vms }: Overview, hazards: Hazards, isBrief: boolean): string {
  if (vms.length === 0) {
    const why =
      typeof cluster === 'string'
        ? `failed to query Pacemaker: ${printable(cluster)}`
        : 'the cluster has no Kemari resource';
    return `no resource runs on this node\n${why}`;
  }
  // If the cluster has no such resource or does not answer, the local error is the best explanation.
  const hasDetails = ({ is_local, protection }: VmOverview) =>
    !isBrief && (is_local || protection.state === 'unknown');
  const details = vms.filter(hasDetails).map(({ local }) => describe(local.details));
  return [...vms.map((vm) => summarize(vm, hazards.get(vm.resource))), ...details].join('\n\n');
}

type Fields = Readonly<Record<string, unknown>>;

function fieldsOf(value: unknown): Fields | undefined {
  return typeof value === 'object' && value !== null ? (value as Fields) : undefined;
}

function show(value: unknown): string {
  return typeof value === 'string' ? value : JSON.stringify(value ?? null);
}

/** Formats the progress of the initial sync. */
function describeProgress(progress: Fields): string {
  const mebibytes = (bytes: unknown): string => `${Math.round(Number(bytes) / 1_048_576)} MiB`;
  const seconds = progress['remaining_seconds'];
  const brake = Number(progress['brake_percent']);
  return [
    `${show(progress['percent'])}%`,
    `round ${show(progress['round'])}`,
    `${mebibytes(progress['bytes_per_second'])}/s`,
    `${mebibytes(progress['remaining_bytes'])} left`,
    ...(typeof seconds === 'number' ? [`about ${seconds} s`] : []),
    ...(brake > 0 ? [`the guest is paused ${brake}% of the time to let the link keep up`] : []),
  ].join(', ');
}

/** Explanations of `paused_for`. Other engine versions may report other reasons. */
const pausedFor = new Map([
  ['freeze', 'freeze_timeout expired; the guest resumes when the peer reconnects or is confirmed outdated'],
  ['hold', 'buffered output is approaching hold_mib'],
  [
    'ack',
    'commit is sync; the guest resumes when the peer acknowledges the checkpoint or is confirmed outdated',
  ],
  [
    'epoch',
    'it has reached epoch_age or epoch_mib (without a link: sixteen times epoch_mib), and the last checkpoint is not acknowledged',
  ],
]);

/** Formats the status of one resource. */
export function describe(one: Fields): string {
  const rows: [string, string][] = [];
  const engine = fieldsOf(one['engine']);
  const failure = fieldsOf(one['failure']);
  const durable = fieldsOf(one['durable']);
  const monitor = fieldsOf(one['monitor']);
  if (engine) {
    const peer = fieldsOf(engine['peer']);
    const pause = fieldsOf(engine['pause_us']);
    const progress = fieldsOf(engine['sync_progress']);
    const since = one['frozen_since_ms'];
    const moment =
      typeof since === 'number' && Number.isSafeInteger(since) ? ` since ${formatTimestamp(since)}` : '';
    rows.push(['state', `${show(engine['role'])}, ${show(engine['state'])}${moment}`]);
    if (progress) rows.push(['sync', describeProgress(progress)]);
    rows.push(['generation', `${show(engine['generation'])}, epoch ${show(engine['epoch'])}`]);
    if (peer)
      rows.push([
        'peer',
        `${show(peer['node'] ?? 'the other node')}, ${peer['connected'] === true ? 'connected' : 'not connected'}`,
      ]);
    if (engine['transport'] === 'plain') rows.push(['sync link', 'NOT ENCRYPTED (transport plain)']);
    rows.push(['checkpoints', show(engine['checkpoints'])]);
    if (pause) rows.push(['pause', `p50 ${show(pause['p50'])} us, p99 ${show(pause['p99'])} us`]);
    const waits = pausedFor.get(show(engine['paused_for']));
    if (waits !== undefined) rows.push(['guest', `paused: ${waits}`]);
    if (engine['checkpoint_bound'] === true)
      rows.push([
        'warning',
        'checkpoints are the bottleneck, and the guest gets little run time: see docs/troubleshooting.md',
      ]);
    const crashes = Number(fieldsOf(engine['totals'])?.['crashes'] ?? 0);
    if (crashes > 0) rows.push(['crashes', `${crashes} (guest panics and watchdog timeouts on this node)`]);
    if (typeof engine['paused_percent'] === 'number')
      rows.push(['paused', `${engine['paused_percent']}% of the last seconds`]);
    if (typeof engine['guest_lag_ms'] === 'number')
      rows.push(['guest time', `${engine['guest_lag_ms']} ms behind the host's`]);
    rows.push([
      'accelerator',
      [engine['accel'], engine['accel_reason']].filter(Boolean).map(show).join(': '),
    ]);
    rows.push([
      'tracker',
      [engine['tracker'], engine['tracker_reason']].filter(Boolean).map(show).join(': '),
    ]);
    if (engine['last_error'] !== null) rows.push(['last error', show(engine['last_error'])]);
  } else {
    rows.push(['state', one['phase'] === 'none' ? 'not running' : show(one['phase'])]);
  }
  const endpoint = fieldsOf(one['sync_endpoint']);
  if (endpoint) rows.push(['sync address', `${show(endpoint['address'])} port ${show(endpoint['port'])}`]);
  if (typeof endpoint?.['corosync_link'] === 'number')
    rows.push([
      'warning',
      `checkpoints share Corosync link ${endpoint['corosync_link']} and can delay cluster traffic: set sync_address to a dedicated network`,
    ]);
  const pending = one['pending_changes'];
  if (Array.isArray(pending) && pending.length > 0)
    rows.push(['pending', `${pending.map(show).join(', ')} (applied at the next cold boot)`]);
  for (const [name, reason] of Object.entries(fieldsOf(one['rejected_parameters']) ?? {}))
    rows.push(['rejected', `${name} keeps its previous value: ${show(reason)}`]);
  if (durable)
    rows.push([
      'on disk',
      `generation ${show(durable['generation'])}, owner ${show(durable['owner'] ?? '-')}, ${show(durable['sync'])}`,
    ]);
  if ('promotion_score' in one) rows.push(['score', show(one['promotion_score'] ?? 'none')]);
  if (typeof one['host_trouble'] === 'string') rows.push(['host', `WARNING: ${one['host_trouble']}`]);
  if (typeof one['sick'] === 'string') rows.push(['guest', `UNHEALTHY: ${one['sick']}`]);
  if (typeof monitor?.['reason'] === 'string') rows.push(['note', monitor['reason']]);
  if (failure) rows.push(['failure', show(failure['message'])]);
  const heading = [one['resource'], one['node']].filter(Boolean).map(show).join(' on ');
  return [heading, ...rows.map(([name, value]) => `  ${name.padEnd(12)} ${value}`)].map(printable).join('\n');
}
