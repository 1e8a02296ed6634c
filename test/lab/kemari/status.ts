// The subset of `kemari status --json` that the scenarios use.
import { setTimeout as sleep } from 'node:timers/promises';
import type { Lab } from '../lab.js';
import { waitFor } from '../wait-for.js';

export interface JournalStatus {
  readonly state: 'waiting' | 'merging';
  readonly bytes: number;
  readonly limit_bytes: number;
  readonly pending_batches: number;
  readonly error?: string | null;
}

export interface EngineStatus {
  /** Changes each time the engine starts. */
  readonly engine_id: string;
  readonly role: string;
  readonly state: string;
  readonly guest: string;
  readonly generation: number;
  readonly accel: string;
  readonly accel_reason: string | null;
  readonly peer: { readonly node: string; readonly connections?: number } | null;
  readonly qemu_pid: number;
  readonly checkpoints: number;
  readonly held_packets: number;
  readonly released_packets: number;
  readonly data_thread_idle_ms: number;
  readonly ack_wait_ms: number;
  readonly disks_wait_ms: number;
  readonly disks_refuse: boolean;
  readonly last_error: string | null;
  readonly pause_us: { readonly p50: number; readonly p99: number; readonly max: number } | null;
  readonly sync_progress: { readonly percent: number } | null;
  readonly tuning: {
    readonly sync_mode: string;
    readonly freeze_timeout_ms: number;
    readonly resync_mib_per_s: number;
  };
  readonly compare?: { readonly active: boolean; readonly fallback: string | null };
  readonly follower?: string;
  readonly scrub?: { readonly compared_pages: number; readonly commanded: boolean };
  readonly ram_mismatches?: number;
  readonly journal?: JournalStatus | null;
  readonly promotion_us: { readonly load: number; readonly total: number } | null;
}

export interface WitnessStatus {
  readonly armed: boolean;
  readonly host: string | null;
  readonly reason: string | null;
  readonly failover_waits: string | null;
}

export interface ResourceStatus {
  readonly phase: string;
  readonly failure: { readonly message: string } | null;
  readonly engine: EngineStatus | null;
  readonly witness?: WitnessStatus | null;
}

/** Returns the resource status on a node. Throws if the supervisor does not respond. */
export async function resourceStatus(lab: Lab, node: string, resource: string): Promise<ResourceStatus> {
  // Without the cluster tools in /usr/sbin, the command reads only the supervisor. Polling is then cheap and cannot hang.
  const command = [
    'sh',
    '-c',
    'k=$(command -v kemari) && KEMARI_SYSTEM_PATH= PATH=/usr/bin:/bin exec "$k" "$@"',
    'sh',
    'status',
    '--json',
    resource,
  ];
  // The command has its own limit for the supervisor. This one also covers its start on a busy machine.
  const text = await lab.node(node).run(command, { timeout_ms: 30_000 });
  return JSON.parse(text) as ResourceStatus;
}

/** Waits until the engine on `node` is in one of the given states. */
export async function waitForState(
  lab: Lab,
  node: string,
  resource: string,
  states: readonly string[],
  timeout_ms: number,
): Promise<EngineStatus> {
  return waitFor(
    `${resource} on ${node} to be ${states.join(' or ')}`,
    async () => {
      const { engine } = await resourceStatus(lab, node, resource);
      if (engine && states.includes(engine.state)) return engine;
      throw new Error(`${resource} on ${node} is ${engine?.state ?? 'without an engine'}`);
    },
    { timeout_ms, interval_ms: 150 },
  );
}

/** Waits until the engine on `node` reports `protected`. */
export function waitUntilProtected(
  lab: Lab,
  node: string,
  resource: string,
  timeout_ms = 60_000,
): Promise<EngineStatus> {
  return waitForState(lab, node, resource, ['protected'], timeout_ms);
}

/** Checks that the guest is protected before and after `span_ms`, to detect a flapping link. */
export async function expectSteady(lab: Lab, node: string, resource: string, span_ms: number): Promise<void> {
  await waitUntilProtected(lab, node, resource);
  await sleep(span_ms);
  await waitForState(lab, node, resource, ['protected'], 1000);
}
