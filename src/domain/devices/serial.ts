import type { ElementReader } from '../element-reader.js';
import type { Platform } from '../platform.js';
import type { AdaptedFeature } from '../support/adapted.js';
import { absolutePath, ON_OFF } from '../values.js';
import type { Device } from '../vm.js';

/** These back ends only give an administrator a terminal. Other back ends may carry application data. */
const TERMINAL_BACKENDS = ['unix', 'null', 'stdio', 'vc', 'spicevmc', 'spiceport', 'dbus'];

export function isVirtioConsole(console: ElementReader): boolean {
  return console.child('target')?.attribute('type') === 'virtio';
}

function isIsaPort(port: ElementReader): boolean {
  return ['isa-serial', 'isa', 'serial'].includes(port.child('target')?.attribute('type') ?? 'serial');
}

function numberOf(port: ElementReader): string | undefined {
  return port.child('target')?.attribute('port');
}

function isFirstIsaPort(port: ElementReader): boolean {
  return isIsaPort(port) && (numberOf(port) ?? '0') === '0';
}

/** Returns the number of the first <serial>, if that is COM2 to COM4 and the domain has no COM1. */
function laterPortNumber(devices: ElementReader): string | undefined {
  const numbers = devices.children('serial').filter(isIsaPort).map(numberOf);
  return numbers.includes('0') ? undefined : ['1', '2', '3'].find((one) => one === numbers[0]);
}

function readLogFile(element: ElementReader | undefined, attribute: string): string | undefined {
  if (element?.choice('append', ON_OFF) === 'off') element.adapt('console-backend', ['append']);
  return element && absolutePath(element, element.required(attribute, '/var/log/vm1.console'));
}

/** Returns the log file of the port, if it has one. `omission` is the notice for a port that is not the console. */
function readPort(port: ElementReader, omission: AdaptedFeature | undefined): string | undefined {
  const type = port.attribute('type') ?? 'pty';
  if (type !== 'pty' && type !== 'file' && !TERMINAL_BACKENDS.includes(type)) {
    port.refuse('serial', ['type']);
    port.skipRest();
    return undefined;
  }
  if (omission) {
    port.omit(omission);
    return undefined;
  }
  port.child('target')?.child('model')?.choice('name', ['isa-serial']);
  if (type === 'file')
    return readLogFile(port.requiredChild('source', "<source path='/var/log/vm1.console'/>"), 'path');
  if (type !== 'pty') port.adapt('console-backend', ['type']);
  port.child('source')?.skipRest();
  return readLogFile(port.child('log'), 'file');
}

export interface GuestConsole {
  readonly log: string | undefined;
  /** Otherwise the console is an ISA serial port. */
  readonly isVirtio: boolean;
  /** The ISA serial port, unless it is COM1. The engine connects it to the console. */
  readonly isaDevices: readonly Device[];
}

/** libvirt lists the first serial port twice: as <serial> and as <console>. */
export function readConsole(devices: ElementReader, { hardwareVersion, isXen }: Platform): GuestConsole {
  const later = isXen ? undefined : laterPortNumber(devices);
  const index = hardwareVersion >= 3 ? later : undefined;
  const isIsaConsole = index === undefined ? isFirstIsaPort : isIsaPort;
  const hasIsaPort = ['serial', 'console'].some((name) => devices.children(name).some(isIsaConsole));
  const virtio =
    !hasIsaPort && hardwareVersion >= 2 ? devices.children('console').find(isVirtioConsole) : undefined;
  const omissionOf = (port: ElementReader): AdaptedFeature => {
    if (isVirtioConsole(port)) return hasIsaPort || virtio ? 'extra-console' : 'virtio-console';
    return later !== index && isIsaPort(port) && numberOf(port) === later ? 'serial-port' : 'extra-console';
  };
  const logs = ['serial', 'console'].flatMap((name) => {
    const ports = devices.children(name);
    const first = ports.find(isIsaConsole) ?? virtio;
    // The port number is known, so `finish` must not report it.
    if (first && first !== virtio) numberOf(first);
    return ports.map((port) => readPort(port, port === first ? undefined : omissionOf(port)));
  });
  virtio?.child('target')?.skipRest();
  return {
    log: logs.find((path) => path !== undefined),
    isVirtio: virtio !== undefined,
    isaDevices: index === undefined ? [] : [{ driver: 'isa-serial', properties: { index } }],
  };
}
