import type { ElementReader } from '../element-reader.js';
import { addressOfType } from '../pci/device.js';
import { absolutePath, numberAttribute, refuseDuplicates } from '../values.js';
import type { Device, GuestAgent } from '../vm.js';
import type { ControllerReference } from './controller-list.js';
import { CONTROLLER_INDEX_MAX } from './drive-address.js';
import { isVirtioConsole } from './serial.js';

const AGENT_NAME = 'org.qemu.guest_agent.0';
/** libvirt generates these paths for a running domain, and ignores them in its input. */
const GENERATED_SOCKET = /\/qemu\/channel\/(target\/|\d+-)/;
/** The size of sun_path without its terminator. */
const SOCKET_PATH_MAX_BYTES = 107;
/** Port 0 is reserved for a console. */
const PORT_MAX = 30;

/** A port of a virtio-serial controller. */
export interface SerialPort {
  readonly controller: number;
  readonly number: number;
}

export const CONSOLE_PORT: SerialPort = { controller: 0, number: 0 };
/** The engine connects this device to the console. */
export const CONSOLE_DEVICE: Device = {
  driver: 'virtconsole',
  properties: { bus: 'virtio-serial0.0', nr: '0' },
};

export interface Channels {
  readonly agent: GuestAgent | undefined;
  readonly agentPort: SerialPort | undefined;
  /** Includes the controllers of omitted channels, because libvirt gives them a PCI address. */
  readonly controllers: readonly ControllerReference[];
}

function assignPorts(channels: readonly ElementReader[]): (SerialPort & { element: ElementReader })[] {
  const ports = channels.map((element) => {
    const address = addressOfType(element, 'virtio-serial');
    numberAttribute(address, 'bus', [0, 0]);
    return {
      element,
      controller: numberAttribute(address, 'controller', [0, CONTROLLER_INDEX_MAX]) ?? 0,
      number: numberAttribute(address, 'port', [0, PORT_MAX]) ?? 0,
    };
  });
  for (const port of ports.filter(({ number }) => number === 0)) {
    const taken = new Set(
      ports.filter(({ controller }) => controller === port.controller).map(({ number }) => number),
    );
    while (taken.has(port.number)) port.number += 1;
  }
  return ports;
}

function readSocket(source: ElementReader | undefined): string | undefined {
  if (!source) return undefined;
  source.choice('mode', ['bind']);
  const path = absolutePath(source, source.attribute('path'));
  if (path === undefined || GENERATED_SOCKET.test(path)) return undefined;
  if (Buffer.byteLength(path) > SOCKET_PATH_MAX_BYTES)
    source.invalid(
      `has a socket path of more than ${SOCKET_PATH_MAX_BYTES} bytes: shorten or remove the path`,
    );
  return path;
}

export function readChannels(devices: ElementReader): Channels {
  const channels = devices.children('channel');
  const ports = assignPorts(
    channels.filter((channel) => channel.child('target')?.attribute('type') === 'virtio'),
  );
  const agents = ports.filter(
    ({ element }) =>
      element.attribute('type') === 'unix' && element.child('target')?.attribute('name') === AGENT_NAME,
  );
  refuseDuplicates(agents, () => 'guest agent channel');
  const [agentPort] = agents;
  for (const channel of channels) if (channel !== agentPort?.element) channel.omit('channel', ['type']);
  const consoles = devices
    .children('console')
    .filter(isVirtioConsole)
    .map((element) => ({ element, controller: 0 }));
  return {
    agentPort,
    agent: agentPort && {
      socket: readSocket(agentPort.element.child('source')),
      properties: {
        bus: `virtio-serial${agentPort.controller}.0`,
        nr: String(agentPort.number),
        name: AGENT_NAME,
      },
    },
    controllers: [...agents, ...ports, ...consoles].map(({ element, controller }) => ({
      element,
      type: 'virtio-serial',
      index: controller,
    })),
  };
}
