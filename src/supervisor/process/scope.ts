// Moves the supervisor into the resource's systemd scope. The engine and QEMU inherit it.
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { runRoot, type Environment } from '../../common/paths.js';
import { tool } from '../../pacemaker/tools.js';

/** The time after which the supervisor continues in its current cgroup. */
const JOIN_TIMEOUT_MS = 10_000;
const RETRY_MS = 100;

/** Pacemaker starts after all of these, so they never delay the scope. */
const NEEDED_UNITS = ['local-fs.target', 'network.target', 'resource-agents-deps.target', 'corosync.service'];

const MANAGER = ['org.freedesktop.systemd1', '/org/freedesktop/systemd1', 'org.freedesktop.systemd1.Manager'];

/** What `joinScope` needs from the host. */
export interface Systemd {
  /** Calls a method of org.freedesktop.systemd1(5), in the notation of busctl(1). */
  call(method: readonly string[], timeout_ms: number): Promise<unknown>;
  /** The contents of /proc/self/cgroup. */
  cgroups(): Promise<string>;
}

/** Returns undefined unless systemd has booted this host. The test is that of sd_booted(3). */
export function hostSystemd(env: Environment): Systemd | undefined {
  if (!existsSync(join(dirname(runRoot(env)), 'systemd/system'))) return undefined;
  return {
    call: (method, timeout_ms) =>
      tool('busctl', ['call', '--', ...MANAGER, ...method], limits.record_bytes, timeout_ms),
    cgroups: () => readFile('/proc/self/cgroup', 'utf8'),
  };
}

/** Every character of a valid resource name is also valid in a unit name. */
export function scopeName(resource: string): string {
  return `kemari-${resource}.scope`;
}

function startMethod(resource: string): string[] {
  const properties = [
    ['Description', 's', `Kemari virtual machine ${resource}`],
    ['Slice', 's', 'machine.slice'],
    ['PIDs', 'au', '1', String(process.pid)],
    // Units stop in reverse order, so Pacemaker switches the guest over before a shutdown stops the scope.
    ['Before', 'as', '1', 'pacemaker.service'],
    // An instance that Pacemaker has left running stops on SIGTERM. It needs its disks, the sync link and quorum for that.
    ['After', 'as', String(NEEDED_UNITS.length), ...NEEDED_UNITS],
    ['TimeoutStopUSec', 't', String((limits.sigterm_shutdown_ms + 2 * limits.supervisor_stop_ms) * 1000)],
    // Delegation lets a later supervisor join the scope, and keeps systemd from stopping it after an OOM kill. It
    // names no controller, because the cpu controller would disable the autogroup that the priority boost uses.
    ['DelegateControllers', 'as', '0'],
    // A failed scope would otherwise keep its name.
    ['CollectMode', 's', 'inactive-or-failed'],
  ];
  const unit = [scopeName(resource), 'fail', String(properties.length), ...properties.flat()];
  return ['StartTransientUnit', 'ssa(sv)a(sa(sv))', ...unit, '0'];
}

/**
 * Creates the scope, or joins it if an engine already runs there. Retries, because systemd may still be removing the
 * scope of the previous instance.
 * @returns the reason if this process is still outside the scope
 */
export async function joinScope(
  resource: string,
  systemd: Systemd,
  timeout_ms: number = JOIN_TIMEOUT_MS,
): Promise<string | undefined> {
  const name = scopeName(resource);
  const attach = ['AttachProcessesToUnit', 'ssau', name, '', '1', String(process.pid)];
  const deadline = monotonic() + timeout_ms;
  const call = (method: readonly string[]) =>
    systemd.call(method, Math.max(Math.ceil(deadline - monotonic()), 1));
  let isRequested = false;
  let failure = '';
  // systemd moves the process after it has replied.
  while (!(await systemd.cgroups()).includes(`/${name}\n`)) {
    if (monotonic() >= deadline) return isRequested ? `systemd did not start ${name} in time` : failure;
    if (isRequested) {
      await sleep(limits.poll_ms);
      continue;
    }
    try {
      await call(startMethod(resource)).catch((error: unknown) => {
        failure ||= messageOf(error);
        return call(attach);
      });
      isRequested = true;
    } catch {
      await sleep(RETRY_MS);
    }
  }
  return undefined;
}

/**
 * Applies `<shares>` to the scope. This enables the cpu controller, so the priority boost no longer ranks the VM above
 * other cgroups.
 * @returns the reason if that failed
 */
export async function setCpuWeight(
  resource: string,
  systemd: Systemd | undefined,
  weight: number,
): Promise<string | undefined> {
  if (!systemd) return 'this host does not run systemd';
  const method = [
    'SetUnitProperties',
    'sba(sv)',
    scopeName(resource),
    'true',
    '1',
    'CPUWeight',
    't',
    String(weight),
  ];
  return await systemd.call(method, JOIN_TIMEOUT_MS).then(() => undefined, messageOf);
}
