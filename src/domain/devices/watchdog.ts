// Watchdog and panic devices. The engine performs their actions.
import type { ElementReader } from '../element-reader.js';
import { globalOption } from '../machine/settings.js';
import { addressOfType, readPciDevice } from '../pci/device.js';
import type { Unplaced } from '../pci/layout.js';
import type { Platform } from '../platform.js';
import { numberAttribute, properties } from '../values.js';
import { WATCHDOG_ACTIONS, type Device, type QemuOption, type Vm } from '../vm.js';

interface Watchdogs {
  readonly devices: Unplaced<Device>[];
  readonly options: QemuOption[];
  action: Vm['on_watchdog'];
}

function readAction(watchdog: ElementReader): Vm['on_watchdog'] {
  const action = watchdog.choice('action', [...WATCHDOG_ACTIONS, 'dump']) ?? 'reset';
  if (action !== 'dump') return action;
  // libvirt resumes the guest after the dump.
  watchdog.adapt('lifecycle-action', [], 'none instead of dump');
  return 'none';
}

export function readWatchdogs(devices: ElementReader, { isQ35 }: Platform): Watchdogs {
  const found: Watchdogs = { devices: [], options: [], action: undefined };
  for (const watchdog of devices.children('watchdog')) {
    const action = readAction(watchdog);
    found.action ??= action;
    if (action !== found.action)
      watchdog.invalid(
        `must have the same action as the first watchdog: write action='${found.action ?? ''}'`,
      );
    const driver =
      watchdog.required('model', 'i6300esb') &&
      watchdog.choice('model', ['i6300esb', 'ib700', ...(isQ35 ? ['itco'] : [])]);
    if (driver === 'ib700') watchdog.adapt('ib700', ['model']);
    // The TCO watchdog is part of the q35 chipset.
    if (driver === 'itco') found.options.push(globalOption('ICH9-LPC', 'noreboot', 'off'));
    else if (driver)
      found.devices.push({
        value: { driver, properties: {} },
        pci: driver === 'i6300esb' ? readPciDevice(watchdog, 'conventional') : undefined,
      });
  }
  return found;
}

export function readPanicDevices(devices: ElementReader): {
  devices: Unplaced<Device>[];
  cpuFlags: string[];
} {
  const found: Unplaced<Device>[] = [];
  const cpuFlags: string[] = [];
  for (const panic of devices.children('panic')) {
    const model = panic.choice('model', ['isa', 'pvpanic', 'hyperv']);
    if (model === 'hyperv') cpuFlags.push('hv-crash=on');
    else if (model === 'pvpanic')
      found.push({ value: { driver: 'pvpanic-pci', properties: {} }, pci: readPciDevice(panic, 'root-bus') });
    else {
      const ioport = numberAttribute(addressOfType(panic, 'isa'), 'iobase', [1, 0xffff]);
      found.push({ value: { driver: 'pvpanic', properties: properties({ ioport }) } });
    }
  }
  return { devices: found, cpuFlags };
}
