import { expect, test } from 'vitest';
import { inspect, noticesOf, withDevices } from './domains.js';
import { machineOf } from './spec-of.js';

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

test.each(['vnc', 'spice'])('a %s password is refused and not printed', (type) => {
  const report = inspect(withDevices(`<graphics type='${type}' autoport='yes' passwd='hunter2'/>`));
  expect(report.refusals).toMatchObject([{ feature: 'graphics-password' }]);
  expect(JSON.stringify(report)).not.toContain('hunter2');
});
