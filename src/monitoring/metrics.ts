// The Prometheus metrics. packaging/monitoring holds the alert rules and the dashboard that use them.
import { Counter, Gauge, Registry } from 'prom-client';
import type { EngineStatus } from '../engine/messages.js';
import type { HistorySummary } from '../history/timeline.js';
import { vmStates } from './assess.js';
import type { Overview, VmOverview } from './overview.js';
import type { Histories } from './read-histories.js';

export const METRICS_CONTENT_TYPE = Registry.PROMETHEUS_CONTENT_TYPE;

/** Returns null or undefined if the engine does not report the value. */
type Reader = (engine: EngineStatus) => number | boolean | null | undefined;

const scaled = (value: number | null | undefined, divisor: number) =>
  typeof value === 'number' ? value / divisor : null;

/** The metrics of the local engine. A name that ends in `_total` is a counter. */
const engineMetrics: readonly (readonly [name: string, help: string, read: Reader])[] = [
  ['primary', 'Whether this node has the primary role', (e) => e.role === 'primary'],
  ['generation', 'Generation of the guest or its replica', (e) => e.generation],
  ['peer_connected', 'Whether the sync link is up', (e) => e.peer.connected && !e.peer.silent],
  [
    'network_up',
    'Whether every guest interface on this node is attached, and has a working uplink or none',
    (e) => e.ports?.every(({ state }) => state !== 'down'),
  ],
  ['checkpoints_total', 'Checkpoints taken', (e) => e.checkpoints],
  ['checkpoint_pages_total', 'Dirty pages in checkpoints', (e) => e.checkpoint_pages],
  ['checkpoint_bytes_total', 'Bytes of checkpoints sent on the sync link', (e) => e.checkpoint_bytes],
  ['pauses_total', 'Checkpoint pauses', (e) => e.totals.pauses],
  [
    'pause_seconds_total',
    'Time for which checkpoints paused the guest',
    (e) => scaled(e.totals.pause_us, 1e6),
  ],
  ['output_releases_total', 'Releases of buffered packets', (e) => e.totals.releases],
  [
    'output_delay_seconds_total',
    'Sum of the time that the oldest packet of each release was buffered',
    (e) => scaled(e.totals.output_delay_us, 1e6),
  ],
  ['checkpoint_bound', 'Whether checkpoints leave the guest little run time', (e) => e.checkpoint_bound],
  ['compare_active', 'Whether sync_mode=compare is in effect', (e) => e.compare?.active],
  [
    'compare_matched_packets_total',
    'Packets released without a checkpoint',
    (e) => e.compare?.matched_packets,
  ],
  [
    'compare_unmatched_packets_total',
    'Compared packets that needed a checkpoint',
    (e) => e.compare?.unmatched_packets,
  ],
  [
    'compare_forced_checkpoints_total',
    'Checkpoints that unmatched packets caused',
    (e) => e.compare?.forced_checkpoints,
  ],
  ['ram_mismatches_total', 'Pages of the replica that differed from the guest', (e) => e.ram_mismatches],
  [
    'replica_read_errors_total',
    'Failed or stalled disk reads of the secondary',
    (e) => e.replica_read_errors,
  ],
  [
    'scrub_pass_timestamp_seconds',
    'When the last comparison of all RAM ended',
    (e) => scaled(e.scrub?.pass_ended_ms, 1000),
  ],
  ['output_buffer_bytes', 'Guest output that waits for an acknowledgement', (e) => e.held_bytes],
  ['guest_crashes_total', 'Guest panics and watchdog timeouts', (e) => e.totals.crashes],
  ['guest_resets_total', 'Reboots and resets of the guest', (e) => e.totals.resets],
  [
    'guest_paused_ratio',
    'Share of the last seconds for which the guest was paused',
    (e) => scaled(e.paused_percent, 100),
  ],
  [
    'guest_clock_lag_seconds',
    "Lag of the guest's clocks behind the host's",
    (e) => scaled(e.guest_lag_ms, 1000),
  ],
  ['disk_wait_seconds', 'Time for which guest disk I/O has made no progress', (e) => e.disks_wait_ms / 1000],
  [
    'sync_progress_ratio',
    'Progress of the running initial sync',
    (e) => scaled(e.sync_progress?.percent, 100),
  ],
  [
    'sync_remaining_bytes',
    'Data that the running initial sync has yet to transfer',
    (e) => e.sync_progress?.remaining_bytes,
  ],
];

type HistoryReader = (history: HistorySummary) => number | null;

/** The metrics of the history. They are the same on all nodes. */
const historyMetrics: readonly (readonly [name: string, help: string, read: HistoryReader])[] = [
  ['vm_failovers_total', 'Failovers of the VM', (h) => h.failovers],
  ['vm_cold_boots_total', 'Cold boots of the VM', (h) => h.cold_boots],
  [
    'vm_last_failover_timestamp_seconds',
    'When the VM last failed over',
    (h) => scaled(h.last_failover?.time_ms, 1000),
  ],
  [
    'vm_last_cold_boot_timestamp_seconds',
    'When the VM last had a cold boot',
    (h) => scaled(h.last_cold_boot?.time_ms, 1000),
  ],
  [
    'vm_last_backup_timestamp_seconds',
    'When the last backup of the VM ended',
    (h) => scaled(h.last_backup?.time_ms, 1000),
  ],
];

/** Formats an overview in the Prometheus text format. */
export async function formatMetrics(
  { cluster, vms }: Overview,
  histories: Histories = new Map(),
): Promise<string> {
  const registry = new Registry();
  const options = (name: string, help: string, ...labelNames: string[]) => ({
    name: `kemari_${name}`,
    help: `${help}.`,
    labelNames,
    registers: [registry],
  });
  const gauge = (...definition: Parameters<typeof options>) => new Gauge(options(...definition));

  gauge('cluster_up', 'Whether Pacemaker answered on this node').set(Number(typeof cluster !== 'string'));
  const isProtected = gauge('vm_protected', 'Whether the VM survives the loss of its primary', 'vm');
  const isOff = gauge('vm_protection_off', 'Whether the VM is unprotected because of protect=false', 'vm');
  const state = gauge('vm_state', 'State of the VM in the cluster; 1 for the current state', 'vm', 'state');
  const since = gauge('vm_since_timestamp_seconds', 'When protection began or was lost', 'vm');
  const isUp = gauge('engine_up', 'Whether an engine of the VM answers on this node', 'vm');
  const fallback = gauge(
    'compare_fallback',
    '1 for the reason why sync_mode=compare is not in effect',
    'vm',
    'reason',
  );
  const hazard = gauge(
    'vm_host_hazard',
    '1 for each hazard that a node of the VM reports',
    'vm',
    'cause',
    'node',
  );
  const delay = gauge(
    'vm_reply_delay_seconds',
    'Mean delay that a slow secondary or link adds',
    'vm',
    'cause',
    'node',
  );
  for (const { resource: vm, protection, local, host_hazards } of vms) {
    for (const { cause, delay_ms } of host_hazards) {
      const labels = { vm, cause: cause?.code ?? 'unknown', node: cause?.node ?? '' };
      if (delay_ms === undefined) hazard.set(labels, 1);
      else delay.set(labels, delay_ms / 1000);
    }
    isProtected.set({ vm }, Number(protection.protected));
    isOff.set({ vm }, Number(protection.turned_off === true));
    for (const name of vmStates) state.set({ vm, state: name }, Number(name === protection.state));
    if (protection.since_ms !== null) since.set({ vm }, Math.floor(protection.since_ms / 1000));
    if (!local.details.denied) isUp.set({ vm }, Number(local.engine !== undefined));
    const reason = local.engine?.compare?.fallback;
    if (typeof reason === 'string') fallback.set({ vm, reason }, 1);
  }

  const witnessed = vms.flatMap(({ resource: vm, protection: { witness } }) =>
    witness ? [{ vm, ...witness }] : [],
  );
  if (witnessed.length > 0) {
    const isArmed = gauge(
      'vm_witness_armed',
      'Whether either node can continue with the grant of a witness',
      'vm',
    );
    const waits = gauge(
      'vm_failover_waits',
      'Whether a failover waits for fencing even with a witness',
      'vm',
    );
    for (const { vm, armed, failover_waits } of witnessed) {
      isArmed.set({ vm }, Number(armed));
      waits.set({ vm }, Number(failover_waits !== null));
    }
  }

  const add = (name: string, help: string, read: (vm: VmOverview) => ReturnType<Reader>): void => {
    const definition = options(name, help, 'vm');
    const metric = name.endsWith('_total') ? new Counter(definition) : new Gauge(definition);
    for (const vm of vms) {
      const value = read(vm);
      if (value !== null && value !== undefined) metric.inc({ vm: vm.resource }, Number(value));
    }
  };
  for (const [name, help, read] of historyMetrics)
    add(name, help, ({ resource }) => {
      const history = histories.get(resource);
      return history && read(history);
    });
  for (const [name, help, read] of engineMetrics)
    add(name, help, ({ local }) => local.engine && read(local.engine));
  return await registry.metrics();
}
