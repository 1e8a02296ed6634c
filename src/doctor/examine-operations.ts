// Checks the operations of a VM. pcs copies them from the agent's metadata, but crmsh 5.0 and `--no-default-ops` do not.
import { timeOf } from '../pacemaker/fencing-settings.js';
import { advice } from '../pacemaker/metadata.js';
import { isPrimaryMonitor, type Operation, type ResourceSettings } from '../pacemaker/resource-settings.js';
import type { Finding } from './finding.js';

type Problem = Omit<Finding, 'about'>;

/** The check level at which the agent runs `monitor_scripts`. */
const SCRIPT_LEVEL = 20;
const TIMED = ['start', 'stop', 'promote', 'demote'];
/** What an operation needs for a small guest, and for each GiB of guest RAM. docs/reference/measurements.md has the measurements. */
const BASE_S = 20;
const SECONDS_PER_GIB: Readonly<Record<string, number>> = { start: 1, stop: 0.5, promote: 0.25, demote: 0.5 };
/** Below this size, the guest's own behaviour decides which timeouts it needs. */
const LARGE_MIB = 16 * 1024;

export function examineOperations(vm: ResourceSettings, hasScripts: boolean): Problem[] {
  return [...examineMonitors(vm, hasScripts), ...examineTimeouts(vm), ...examineOnFail(vm)];
}

/** `pcs resource update` would pick the first monitor of the role, which may be another one. */
function replaceCommand(resource: string, op: Operation, change: Partial<Operation>): string {
  const { id, name, interval, timeout, is_promoted_role, on_fail } = { ...op, ...change };
  const options = { interval, timeout, role: is_promoted_role ? 'Promoted' : undefined, 'on-fail': on_fail };
  return `pcs resource op remove ${id}; ${addCommand(resource, name, options)}`;
}

function addCommand(resource: string, name: string, options: Record<string, string | undefined>): string {
  const words = Object.entries(options).flatMap(([key, value]) => (value ? `${key}=${value}` : []));
  return ['pcs resource op add', resource, name, ...words].join(' ');
}

function examineMonitors({ id, operations }: ResourceSettings, hasScripts: boolean): Problem[] {
  const monitors = operations.filter(({ name, interval }) => name === 'monitor' && interval !== undefined);
  const add = (role: 'Promoted' | 'Unpromoted', depth?: string) => {
    const advised = advice.find((one) => one.role === role && one.depth === depth);
    // Pacemaker requires a different interval for each monitor.
    let interval_s = Number.parseInt(advised?.interval ?? '', 10);
    while (monitors.some(({ interval }) => Number.parseInt(interval ?? '', 10) === interval_s))
      interval_s += 1;
    const options = { interval: `${interval_s}s`, timeout: advised?.timeout, role, OCF_CHECK_LEVEL: depth };
    return addCommand(id, 'monitor', { ...options, 'on-fail': advised?.on_fail });
  };
  const problems: Problem[] = [];
  if (!monitors.some(({ is_promoted_role }) => is_promoted_role))
    problems.push({
      verdict: 'bad',
      says: 'the Promoted role has no monitor: Pacemaker does not notice a failed or hung primary',
      remedy: add('Promoted'),
    });
  if (monitors.every(({ is_promoted_role }) => is_promoted_role))
    problems.push({
      verdict: 'weak',
      says: 'the Unpromoted role has no monitor: Pacemaker does not notice a hung secondary',
      remedy: add('Unpromoted'),
    });
  if (hasScripts && !monitors.some((one) => one.is_promoted_role && one.check_level >= SCRIPT_LEVEL))
    problems.push({
      verdict: 'bad',
      says: `monitor_scripts never run, because no monitor of the Promoted role has OCF_CHECK_LEVEL=${SCRIPT_LEVEL}`,
      remedy: add('Promoted', String(SCRIPT_LEVEL)),
    });
  return problems;
}

function examineTimeouts({ id, operations, operationDefault }: ResourceSettings): Problem[] {
  const missing = advice.filter(
    ({ name }) =>
      TIMED.includes(name) &&
      (operations.find((one) => one.name === name)?.timeout ?? operationDefault(name, 'timeout')) ===
        undefined,
  );
  if (missing.length === 0) return [];
  const commands = missing.map(({ name, timeout, on_fail }) => {
    const op = operations.find((one) => one.name === name);
    return op ? replaceCommand(id, op, { timeout }) : addCommand(id, name, { timeout, 'on-fail': on_fail });
  });
  return [
    {
      verdict: 'weak',
      says: `${missing.map(({ name }) => name).join(', ')}: without a timeout, Pacemaker allows 20 s, which may not be enough for a shutdown or a promotion`,
      remedy: commands.join('; '),
    },
  ];
}

/** Checks the configured timeouts against the size of the guest. */
export function examineTimeoutsForSize(
  { id, operations, operationDefault }: ResourceSettings,
  memory_mib: number,
): Problem[] {
  if (memory_mib < LARGE_MIB) return [];
  const gib = Math.ceil(memory_mib / 1024);
  return TIMED.flatMap((name) => {
    const op = operations.find((one) => one.name === name);
    const configured = op?.timeout ?? operationDefault(name, 'timeout');
    const needed_s = Math.ceil(BASE_S + gib * (SECONDS_PER_GIB[name] ?? 0));
    if (configured === undefined || timeOf(configured) >= needed_s * 1000) return [];
    const timeout = `${needed_s}s`;
    return {
      verdict: 'weak',
      says: `the ${name} timeout is ${configured}, but ${gib} GiB of guest RAM need ${timeout}`,
      remedy: op ? replaceCommand(id, op, { timeout }) : addCommand(id, name, { timeout }),
    };
  });
}

/** The agent adds on-fail=demote, so these findings concern an operator's value. */
function examineOnFail({ id, operations }: ResourceSettings): Problem[] {
  const monitors = operations.filter(isPrimaryMonitor);
  const [monitor, another] = monitors;
  const promote = operations.find(({ name }) => name === 'promote');
  if (!monitor || monitors.some(({ on_fail }) => on_fail === 'demote')) return [];
  const problems: Problem[] = [
    {
      verdict: 'weak',
      says: `the monitor of the Promoted role has ${monitor.on_fail === undefined ? 'no on-fail' : `on-fail=${monitor.on_fail}`}: failover from a hung primary waits until that instance has restarted`,
      // pcs refuses a second monitor of the same role and level.
      remedy: replaceCommand(id, monitor, { on_fail: 'demote' }) + (another ? ' --force' : ''),
    },
  ];
  if (promote && promote.on_fail === undefined)
    problems.push({
      verdict: 'weak',
      says: 'the promote operation has no on-fail: if a promotion fails, Pacemaker discards the replica, which may be the last copy of the guest',
      remedy: replaceCommand(id, promote, { on_fail: 'demote' }),
    });
  return problems;
}
