// Kemari's VNC server has no encryption. It listens only on loopback, and only if the XML asks for an unencrypted TCP
// listener.
import { excerpt, type ElementReader } from '../element-reader.js';
import { numberAttribute, YES_NO } from '../values.js';
import type { Vm, Vnc } from '../vm.js';

const PORT_RANGE = [5900, 65_535] as const;
/** VNC authentication uses no more of a password (RFC 6143, section 7.2.2). */
const PASSWORD_BYTES = 8;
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

/** libvirt writes the time in UTC, without a zone. */
function readExpiry(graphics: ElementReader): Pick<Vnc, 'password_expires_s'> {
  const text = graphics.attribute('passwdValidTo');
  if (text === undefined) return {};
  const time_ms = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d$/.test(text) ? Date.parse(`${text}Z`) : Number.NaN;
  if (!Number.isNaN(time_ms)) return { password_expires_s: Math.max(1, time_ms / 1000) };
  graphics.invalid(`has passwdValidTo='${excerpt(text)}': write a UTC time such as 2030-01-31T12:00:00`);
  return {};
}

function readPassword(graphics: ElementReader): Partial<Vnc> {
  const password = graphics.attribute('passwd');
  if (password === undefined) {
    graphics.adapt('no-password');
    return {};
  }
  if (Buffer.byteLength(password) > PASSWORD_BYTES) graphics.adapt('long-password');
  return { has_password: true, password: () => password, ...readExpiry(graphics) };
}

/** An empty password disables access. An expiry time without a password shows that the dump has omitted the password. */
function isLocked(graphics: ElementReader): boolean {
  const password = graphics.attribute('passwd');
  return password === '' || (password === undefined && graphics.attribute('passwdValidTo') !== undefined);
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
  if (isLocked(graphics)) {
    graphics.omit('locked-display', ['type']);
    return undefined;
  }
  if (type === 'spice') graphics.adapt('spice', ['type']);
  const password = readPassword(graphics);
  const address = LOOPBACK.get(requested) ?? (requested.includes(':') ? '::1' : '127.0.0.1');
  if (!LOOPBACK.has(requested))
    graphics.adapt('loopback-only', [], `${address} instead of ${excerpt(requested)}`);
  return {
    address,
    port: isAutomatic || given === '0' ? undefined : numberAttribute(graphics, 'port', PORT_RANGE),
    ...password,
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
