// Import writes libvirt's PCI addresses, so that no later edit moves a device.
import { expect, test } from 'vitest';
import {
  disk,
  fixture,
  fixtureNames,
  inLatestVersion,
  inspect,
  least,
  second,
  withDevices,
} from '../domain/domains.js';
import { atImport, hostWithoutQemu, textOf } from './fixture.js';

const q35 = (devices: string): string => withDevices(devices).replace('i440fx', 'q35');
const layoutOf = (text: string) => {
  const { interfaces, disks, cdroms, devices, video, rng, guest_agent } = inspect(text).vm ?? {};
  // The order of creation does not matter, because every device has an address.
  const sorted = devices?.toSorted((one, other) => one.driver.localeCompare(other.driver));
  return interfaces && { interfaces, disks, cdroms, devices: sorted, video, rng, guest_agent };
};
const AGENT = "<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>";
/** Devices for which libvirt adds controllers, bridges and a video adapter. */
const IMPLYING = `${second('02')}${disk('vda')}${disk('sdh').replace("'sdh'", "'sdh' bus='sata'")}${AGENT}<input type='tablet'/><graphics type='vnc'/>`;

/** The accepted domains that already have libvirt's layout. */
const samples = [
  ...['', 'assigned/', 'cases/', 'devices/', 'dumps/'].flatMap((folder) =>
    fixtureNames(folder).map((name) => ({ name, text: fixture(name) })),
  ),
  { name: 'implicit q35 devices', text: q35(IMPLYING) },
  { name: 'implicit i440FX devices', text: withDevices(IMPLYING) },
  {
    name: 'an empty expander bus',
    text: q35(
      `<controller type='pci' index='1' model='pcie-expander-bus'/>${disk('vda', "<address type='pci' bus='2'/>")}`,
    ),
  },
].filter(({ text }) => layoutOf(text)?.interfaces[0]?.properties);

test('the samples include the domains with implicit devices', () => {
  expect(samples.filter(({ name }) => !name.endsWith('.xml'))).toHaveLength(3);
});

test.each(samples)('import keeps the layout of $name, and is idempotent', async ({ text }) => {
  const host = await hostWithoutQemu();
  const { output } = await atImport(text, host);
  expect(layoutOf(output)).toEqual(
    layoutOf(output.includes('kemari:hardware') ? inLatestVersion(text) : text),
  );
  expect((await atImport(output, host)).output).toBe(output);
});

test('import gives a basic domain the layout of libvirt, and says so', async () => {
  const text = q35('');
  expect(inspect(text).vm?.interfaces[0]?.properties).toBeUndefined();
  const { vm, notices } = await atImport(text, await hostWithoutQemu());
  expect(vm?.interfaces).toMatchObject([{ properties: { bus: 'pci.1', addr: '0x0' } }]);
  expect(textOf(notices)).toContain(
    'if Kemari has already run the guest from the input file, keep that file',
  );
});

const RNG = "<rng model='virtio'><backend model='random'>/dev/urandom</backend></rng>";

// libvirt's order is: file systems, interfaces, controllers (here USB), disks, host devices, the balloon, the RNG.
test.each([
  ['filesystem', '<filesystem/><filesystem/>', [3, 5, 7]],
  ['hostdev', "<hostdev mode='subsystem' type='pci'/>", [1, 3, 6]],
  ['hostdev', "<hostdev mode='subsystem' type='usb'/>", [1, 3, 5]],
  ['hostdev', "<interface type='hostdev'/>", [1, 3, 6]],
  ['vsock', "<vsock model='virtio'><address type='pci' bus='1'/></vsock>", [2, 4, 6]],
])('--drop %s leaves a gap for %s', async (kind, devices, buses) => {
  const { vm } = await atImport(q35(devices + disk('vda') + RNG), await hostWithoutQemu(), { drop: [kind] });
  expect([vm?.interfaces[0], vm?.disks[0], vm?.rng].map((one) => one?.properties?.['bus'])).toEqual(
    buses.map((bus) => `pci.${bus}`),
  );
});

test('removing a refused device from the new file moves no implicit controller', async () => {
  const { output } = await atImport(q35(`<filesystem/>${IMPLYING}`), await hostWithoutQemu());
  const { devices = [] } = layoutOf(output.replace(/<filesystem>[^]*<\/filesystem>/, '')) ?? {};
  expect(devices.length).toBeGreaterThan(0);
  // The PCI bridge is on bus 1, and the share was on bus 2.
  expect(devices.filter(({ properties }) => properties['bus'] === 'pci.2')).toEqual([]);
});

test('a malformed address is refused and not replaced', async () => {
  const text = least.replace('</interface>', "<address type='pci' slot='three'/></interface>");
  expect(textOf((await atImport(text, await hostWithoutQemu())).refusals)).toContain('has slot "three"');
});
