import type { ElementReader } from '../element-reader.js';
import type { Platform } from '../platform.js';
import { absolutePath, ON_OFF } from '../values.js';

/** These back ends only give an administrator a terminal. Other back ends may carry application data. */
const TERMINAL_BACKENDS = ['unix', 'null', 'stdio', 'vc', 'spicevmc', 'spiceport', 'dbus'];

export function isVirtioConsole(console: ElementReader): boolean {
  return console.child('target')?.attribute('type') === 'virtio';
}

function isFirstIsaPort(port: ElementReader): boolean {
  const target = port.child('target');
  return (
    ['isa-serial', 'isa', 'serial'].includes(target?.attribute('type') ?? 'serial') &&
    (target?.attribute('port') ?? '0') === '0'
  );
}

function readLogFile(element: ElementReader | undefined, attribute: string): string | undefined {
  if (element?.choice('append', ON_OFF) === 'off') element.adapt('console-backend', ['append']);
  return element && absolutePath(element, element.required(attribute, '/var/log/vm1.console'));
}

/** Returns the log file of the port, if it is the console and has one. */
function readPort(port: ElementReader, isConsole: boolean, hasConsole: boolean): string | undefined {
  const type = port.attribute('type') ?? 'pty';
  if (type !== 'pty' && type !== 'file' && !TERMINAL_BACKENDS.includes(type)) {
    port.refuse('serial', ['type']);
    port.skipRest();
    return undefined;
  }
  if (!isConsole) {
    port.omit(!hasConsole && isVirtioConsole(port) ? 'virtio-console' : 'extra-console');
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
  /** Otherwise the console is the first ISA serial port. */
  readonly isVirtio: boolean;
}

/** libvirt lists the first serial port twice: as <serial> and as <console>. */
export function readConsole(devices: ElementReader, { hardwareVersion }: Platform): GuestConsole {
  const hasIsaPort = ['serial', 'console'].some((name) => devices.children(name).some(isFirstIsaPort));
  const virtio =
    !hasIsaPort && hardwareVersion >= 2 ? devices.children('console').find(isVirtioConsole) : undefined;
  const logs = ['serial', 'console'].flatMap((name) => {
    const ports = devices.children(name);
    const first = ports.find(isFirstIsaPort) ?? virtio;
    return ports.map((port) => readPort(port, port === first, hasIsaPort || virtio !== undefined));
  });
  virtio?.child('target')?.skipRest();
  return { log: logs.find((path) => path !== undefined), isVirtio: virtio !== undefined };
}
