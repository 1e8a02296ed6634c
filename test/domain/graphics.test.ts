import { expect, test } from 'vitest';
import { FILE, inspect, noticesOf, refusalsOf, withDevices } from './domains.js';
import { machineOf, specOf } from './spec-of.js';
import { readDomain } from '../fixtures/read-domain.js';

test.each([
  "<graphics type='vnc'><listen type='none'/></graphics>",
  "<graphics type='vnc' socket='/run/vnc.sock'/>",
  "<graphics type='vnc'><listen type='socket' socket='/run/vnc.sock'/></graphics>",
  "<graphics type='vnc'/><video><model type='none'/></video>",
  "<graphics type='spice'/>",
  "<graphics type='spice' tlsPort='5901'/>",
  "<graphics type='spice' autoport='yes' defaultMode='secure'/>",
  "<graphics type='spice' autoport='yes'><channel name='main' mode='secure'/></graphics>",
  "<graphics type='sdl' display=':0'/>",
])('nothing listens for %s', (graphics) => {
  expect(machineOf(withDevices(graphics)).vnc).toBeNull();
  expect(noticesOf(withDevices(graphics))).toContain('no-listener');
});

test.each([
  ["<graphics type='vnc'/>", '127.0.0.1', null, 'video'],
  ["<graphics type='spice' port='5903' autoport='yes'/>", '127.0.0.1', null, 'spice'],
  ["<graphics type='vnc' port='5903' listen='0.0.0.0'/>", '127.0.0.1', 5903, 'loopback-only'],
  [
    "<graphics type='vnc'><listen type='address' address='10.0.0.1'/></graphics>",
    '127.0.0.1',
    null,
    'loopback-only',
  ],
  [
    "<graphics type='vnc'><listen type='network' network='admin'/></graphics>",
    '127.0.0.1',
    null,
    'loopback-only',
  ],
  ["<graphics type='vnc' listen='::'/>", '::1', null, 'loopback-only'],
  [
    "<graphics type='spice' port='5901'/><graphics type='vnc' port='5902'/>",
    '127.0.0.1',
    5902,
    'no-listener',
  ],
])('%s listens on %s', (graphics, address, port, notice) => {
  expect(machineOf(withDevices(graphics)).vnc).toEqual({ address, port });
  expect(noticesOf(withDevices(graphics))).toContain(notice);
});

test.each(['vnc', 'spice'])('a %s password reaches only the engine', (type) => {
  const text = withDevices(
    `<graphics type='${type}' autoport='yes' passwd='hunter2' passwdValidTo='1970-01-02T00:00:00'/>`,
  );
  const { vnc_password, ...rest } = specOf(readDomain(text, FILE));
  expect(vnc_password).toBe('hunter2');
  expect(rest.machine.vnc).toMatchObject({ has_password: true, password_expires_s: 86_400 });
  expect(noticesOf(text)).not.toContain('no-password');
  expect(JSON.stringify([inspect(text), rest])).not.toContain('hunter2');
});

test.each([
  ["<graphics type='vnc' passwd='hunter2-hunter2'/>", 'long-password'],
  ["<graphics type='vnc' socket='/run/vnc.sock' passwd='hunter2'/>", 'no-listener'],
  ["<graphics type='vnc'/><graphics type='vnc' passwd='hunter2'/>", 'no-listener'],
])('the notice for %s omits the password', (graphics, notice) => {
  expect(noticesOf(withDevices(graphics))).toContain(notice);
  expect(JSON.stringify(inspect(withDevices(graphics)))).not.toContain('hunter2');
});

test.each(["passwd=''", "passwdValidTo='2100-01-01T00:00:00'"])('nothing listens with %s', (attribute) => {
  const text = withDevices(`<graphics type='vnc' ${attribute}/>`);
  expect(machineOf(text).vnc).toBeNull();
  expect(noticesOf(text)).toContain('locked-display');
});

test('a malformed expiry time is refused', () => {
  expect(refusalsOf(withDevices("<graphics type='vnc' passwd='a' passwdValidTo='soon'/>"))).toEqual([
    expect.stringContaining('write a UTC time'),
  ]);
});
