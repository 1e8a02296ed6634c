import { readFile, readdir } from 'node:fs/promises';
import { join } from 'node:path';

/** The hardware health indicators of this host. */
export interface HealthIndicators {
  /** Memory controllers, from EDAC: errors since the host was booted. */
  readonly memory: readonly {
    readonly name: string;
    readonly corrected: number;
    readonly uncorrected: number;
  }[];
  /** Thermal zones with a critical (power-off) temperature, in millidegrees Celsius. */
  readonly zones: readonly {
    readonly name: string;
    readonly temperature: number;
    readonly critical: number;
  }[];
  /** Machine check exceptions since boot. */
  readonly machine_checks: number;
  /** Disks that fail the SMART health check. Empty without smartctl, and undefined after a timeout. */
  readonly failing_disks: readonly string[] | undefined;
  readonly uptime_s: number;
}

/** Reads sysfs and procfs under `root`. Ignores missing counters and never throws. */
export async function readHealthIndicators(
  failing_disks: HealthIndicators['failing_disks'],
  root = '/',
): Promise<HealthIndicators> {
  const memory = await entries(join(root, 'sys/devices/system/edac/mc'), /^mc\d+$/, async (path, name) => {
    const [corrected, uncorrected] = [
      await count(join(path, 'ce_count')),
      await count(join(path, 'ue_count')),
    ];
    return corrected === undefined || uncorrected === undefined
      ? undefined
      : { name, corrected, uncorrected };
  });
  const zones = await entries(join(root, 'sys/class/thermal'), /^thermal_zone\d+$/, async (path) => {
    const temperature = await count(join(path, 'temp'));
    const critical = await criticalOf(path);
    const name = (await text(join(path, 'type'))) ?? path;
    return temperature === undefined || critical === undefined ? undefined : { name, temperature, critical };
  });
  const uptime_s = Number.parseFloat((await text(join(root, 'proc/uptime'))) ?? '0');
  const machine_checks = machineChecks((await text(join(root, 'proc/interrupts'))) ?? '');
  return { memory, zones, machine_checks, failing_disks, uptime_s };
}

/** Sums the per-CPU counts in the line `MCE: 0 0 … Machine check exceptions`. */
function machineChecks(interrupts: string): number {
  const counts = /^\s*MCE:((?:\s+\d{1,15})+)/m.exec(interrupts)?.[1] ?? '';
  return counts.split(/\s+/).reduce((sum, one) => sum + Number(one), 0);
}

async function entries<Entry>(
  folder: string,
  pattern: RegExp,
  read: (path: string, name: string) => Promise<Entry | undefined>,
): Promise<Entry[]> {
  const names = (await readdir(folder).catch(() => [])).filter((name) => pattern.test(name));
  const found = await Promise.all(names.map((name) => read(join(folder, name), name)));
  return found.filter((entry) => entry !== undefined);
}

async function criticalOf(zone: string): Promise<number | undefined> {
  const types = (await readdir(zone).catch(() => [])).filter((name) => /^trip_point_\d+_type$/.test(name));
  for (const type of types) {
    if ((await text(join(zone, type))) === 'critical')
      return await count(join(zone, type.replace('_type', '_temp')));
  }
  return undefined;
}

async function text(path: string): Promise<string | undefined> {
  return (await readFile(path, 'utf8').catch(() => undefined))?.trim();
}

async function count(path: string): Promise<number | undefined> {
  const value = await text(path);
  return value !== undefined && /^\d{1,15}$/.test(value) ? Number(value) : undefined;
}
