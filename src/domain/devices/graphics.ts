// Kemari's VNC server has no authentication. It listens only on loopback, and only if the XML asks for an
// unencrypted TCP listener.
import { excerpt, type ElementReader } from '../element-reader.js';
import { numberAttribute, YES_NO } from '../values.js';
import type { Vm } from '../vm.js';

const PORT_RANGE = [5900, 65_535] as const;
const LOOPBACK = new Map([
  ['127.0.0.1', '127.0.0.1'],
  ['localhost', '127.0.0.1'],
  ['::1', '::1'],
]);

function requiresTls(spice: ElementReader): boolean {
  const channels = spice.children('channel');
  for (const channel of channels) channel.skipRest();
  return [spice.attribute('defaultMode'), ...channels.map((channel) => channel.attribute('mode'))].includes(
    'secure',
  );
}

/** Returns the address or network that the XML asks for, or undefined if the listener has no TCP port. */
function readListenAddress(graphics: ElementReader): string | undefined {
  const listens = graphics.children('listen');
  for (const listen of listens) listen.skipRest();
  const own = graphics.attribute('listen');
  const type = listens[0]?.choice('type', ['address', 'network', 'socket', 'none']) ?? 'address';
  if (graphics.attribute('socket') !== undefined || type === 'socket' || type === 'none') return undefined;
  if (type === 'network') return `network ${listens[0]?.attribute('network') ?? ''}`;
  return listens[0]?.attribute('address') ?? own ?? '127.0.0.1';
}

function readListener(graphics: ElementReader): Vm['vnc'] {
  const type = graphics.required('type', 'vnc');
  if (type !== 'vnc' && type !== 'spice') {
    graphics.omit('no-listener', ['type']);
    return undefined;
  }
  graphics.choice('sharePolicy', ['allow-exclusive', 'force-shared', 'ignore']);
  const given = graphics.attribute('port') ?? '0';
  // With autoport, a live dump shows the port that libvirt chose.
  const isAutomatic = graphics.choice('autoport', YES_NO) === 'yes' || given === '-1';
  const requested = readListenAddress(graphics);
  const lacksPlainPort = type === 'spice' && (requiresTls(graphics) || (!isAutomatic && given === '0'));
  if (!requested || lacksPlainPort) {
    graphics.adapt('no-listener', ['type', 'listen']);
    return undefined;
  }
  if (type === 'spice') graphics.adapt('spice', ['type']);
  graphics.adapt('no-password');
  const address = LOOPBACK.get(requested) ?? (requested.includes(':') ? '::1' : '127.0.0.1');
  if (!LOOPBACK.has(requested))
    graphics.adapt('loopback-only', [], `${address} instead of ${excerpt(requested)}`);
  return {
    address,
    port: isAutomatic || given === '0' ? undefined : numberAttribute(graphics, 'port', PORT_RANGE),
  };
}

/** Uses the first listener, and prefers VNC to SPICE. */
export function readGraphics(devices: ElementReader, hasVideo: boolean): Vm['vnc'] {
  const rank = (graphics: ElementReader): number => (graphics.attribute('type') === 'vnc' ? 0 : 1);
  let vnc: Vm['vnc'];
  for (const graphics of devices.children('graphics').toSorted((one, other) => rank(one) - rank(other))) {
    if (vnc || !hasVideo) graphics.omit('no-listener', ['type']);
    else vnc = readListener(graphics);
  }
  return vnc;
}
