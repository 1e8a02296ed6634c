// Settings that an earlier release ignored take effect only after an import.
import { expect, test } from 'vitest';
import { parseDomain } from '../../src/domain/read-domain.js';
import { resolveForImport } from '../../src/resolve/resolve-domain.js';
import { fixture, inspect } from '../domain/domains.js';
import { hostWithoutQemu } from './fixture.js';

const CONSOLE = fixture('cases/virtio-console-only.xml');
const withClock = (attributes: string) =>
  fixture('cases/clock-offset.xml').replace(/<clock .*\/>/, `<clock ${attributes}/>`);
const withVersion = (version: string) =>
  CONSOLE.replace(
    '<devices>',
    `<metadata><k:hardware xmlns:k='urn:kemari:domain' version='${version}'/></metadata>$&`,
  );

async function importText(text: string): Promise<string> {
  const document = parseDomain(text, 'vm.xml');
  await resolveForImport(document, { allowed: {}, bridges: [], drop: [] }, await hostWithoutQemu());
  return document.toString();
}
const features = (text: string) => inspect(text).notices.map(({ feature }) => feature);
const drivers = (text: string) =>
  inspect(text)
    .vm?.devices.map(({ driver }) => driver)
    .filter((one) => one.startsWith('virt'));

test('a virtio console appears only in the imported file', async () => {
  expect(drivers(CONSOLE)).toEqual([]);
  expect(features(CONSOLE)).toContain('virtio-console');
  const imported = await importText(CONSOLE);
  expect(drivers(imported)).toEqual(['virtio-serial-pci', 'virtconsole']);
  expect(features(imported)).not.toContain('virtio-console');
  expect(await importText(imported)).toBe(imported);
});

test('import gives a BIOS guest a modern boot disk', async () => {
  const bios = fixture('basic/vm2.xml');
  expect(inspect(await importText(bios)).vm?.disks.map(({ virtio }) => virtio)).toEqual(['modern', 'legacy']);
});

test('the ISA serial port stays the console of a domain that has both', () => {
  const both = withVersion('2').replace('<console', "<serial type='pty'/>$&");
  expect(drivers(both)).toEqual([]);
  expect(features(both)).toContain('extra-console');
});

test('import keeps a stated version, and an unknown version is refused', async () => {
  expect(drivers(await importText(withVersion('1')))).toEqual([]);
  expect(inspect(withVersion('5')).refusals[0]?.text).toContain(
    "has version='5': write '1' or '2' or '3' or '4'",
  );
});

test.each([
  ["offset='variable' adjustment='-18000' basis='utc'", 'RTC+05:00:00'],
  ["offset='variable' adjustment='19801'", 'RTC-05:30:01'],
  ["offset='timezone' timezone='Europe/Paris'", 'Europe/Paris'],
])('<clock %s> starts in the zone %s after an import', async (attributes, zone) => {
  expect(inspect(withClock(attributes)).vm).not.toHaveProperty('rtc_timezone');
  const { vm } = inspect(await importText(withClock(attributes)));
  expect(vm?.rtc_timezone).toBe(zone);
  expect(vm?.options).toContainEqual({ name: 'rtc', properties: { base: 'localtime' } });
});

test.each([
  "offset='variable' adjustment='90000'",
  "offset='variable' adjustment='soon'",
  "offset='variable' adjustment='60' basis='localtime'",
  "offset='timezone' timezone='../../etc/shadow'",
])('<clock %s> is ignored with a notice', async (attributes) => {
  const imported = await importText(withClock(attributes));
  expect(inspect(imported).vm).not.toHaveProperty('rtc_timezone');
  expect(features(imported)).toContain('clock-offset');
});
