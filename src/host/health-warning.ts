import type { HealthIndicators } from './health-indicators.js';

/** Warning margin below the critical temperature, in millidegrees Celsius. */
const MARGIN = 5_000;
/** Corrected memory errors cause a warning if they reach both this count and this rate. */
const CORRECTED_MIN = 100;
const CORRECTED_PER_HOUR = 10;

/** Returns a warning if the indicators predict a host failure. Pure. */
export function hostHealthWarning(indicators: HealthIndicators): string | undefined {
  const { memory, zones, machine_checks, failing_disks, uptime_s } = indicators;
  const lost = memory.find(({ uncorrected }) => uncorrected > 0);
  if (lost) return `memory controller ${lost.name} reported ${lost.uncorrected} uncorrectable errors`;
  if (machine_checks > 0)
    return `the CPUs reported ${machine_checks} machine check exceptions (see ras-mc-ctl --errors, or the kernel's log)`;
  const [disk] = failing_disks ?? [];
  if (disk !== undefined) return `${disk} failed its SMART health check (see smartctl --all ${disk})`;
  const hot = zones.find(({ temperature, critical }) => critical > 0 && temperature >= critical - MARGIN);
  if (hot)
    return `${hot.name} is at ${hot.temperature / 1000} °C, near the critical temperature of ${hot.critical / 1000} °C`;
  const threshold = Math.max((uptime_s / 3600) * CORRECTED_PER_HOUR, CORRECTED_MIN);
  const weak = memory.find(({ corrected }) => corrected >= threshold);
  return weak && `memory controller ${weak.name} reported ${weak.corrected} corrected errors`;
}
