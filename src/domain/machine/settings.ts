import type { Device, QemuOption } from '../vm.js';

/** What one part of the domain adds to QEMU's command line. */
export interface Settings {
  readonly cpuFlags?: readonly string[];
  readonly options?: readonly QemuOption[];
  readonly devices?: readonly Device[];
}

export function mergeSettings(parts: readonly Settings[]): Required<Settings> {
  return {
    cpuFlags: parts.flatMap(({ cpuFlags = [] }) => cpuFlags),
    options: parts.flatMap(({ options = [] }) => options),
    devices: parts.flatMap(({ devices = [] }) => devices),
  };
}

export function globalOption(driver: string, property: string, value: string): QemuOption {
  return { name: 'global', properties: { driver, property, value } };
}
