import { quote } from '../common/error.js';
import { find, type Element } from '../common/xml.js';
import { DEFAULT_EMULATOR } from '../host/qemu.js';
import type { Resolver } from './resolution.js';

/** The QEMU to probe. A relative path is never run; the reader refuses it. */
export function emulatorOf(domain: Element): string {
  const path = find(domain, 'devices/emulator')?.text;
  return path?.startsWith('/') === true ? path : DEFAULT_EMULATOR;
}

/** Replaces an emulator that this host lacks with the installed QEMU. */
export const resolveEmulator: Resolver = async (domain, result, host) => {
  const devices = find(domain, 'devices');
  const wanted = emulatorOf(domain);
  if (!devices || (await host.isExecutable(wanted))) return;
  const installed = await host.installedEmulator();
  if (installed === undefined) return;
  const emulator = find(devices, 'emulator') ?? devices.addChild('emulator');
  emulator.setText(installed);
  result.changed(emulator, `set <emulator> to ${installed}, because this host has no ${quote(wanted)}`);
};
