import { expect, test } from 'vitest';
import { inspect, withDevices } from './domains.js';

const UUID = '6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f';
const emulated = (inner = '') => withDevices(`<tpm><backend type='emulator'>${inner}</backend></tpm>`);

test("a TPM has libvirt's default model and state directory", () => {
  expect(inspect(emulated()).vm?.tpm).toEqual({
    model: 'tpm-tis',
    path: `/var/lib/kemari/${UUID}.tpm`,
    libvirt_directory: `/var/lib/libvirt/swtpm/${UUID}/tpm2`,
  });
});

test('<source> moves the state file next to the directory', () => {
  const { vm } = inspect(emulated("<source type='dir' path='/srv/tpm/'/>"));
  expect(vm?.tpm).toMatchObject({ path: '/srv/tpm.kemari', libvirt_directory: '/srv/tpm' });
});

test('the settings for a new TPM give a notice', () => {
  const { vm, notices } = inspect(emulated('<active_pcr_banks><sha256/></active_pcr_banks>'));
  expect(vm).toBeDefined();
  expect(notices).toContainEqual(expect.objectContaining({ feature: 'tpm-setup' }));
});

test.each([
  [withDevices("<tpm><backend type='emulator' version='1.2'/></tpm>"), 'only an emulated TPM 2.0'],
  [
    withDevices("<tpm><backend type='passthrough'><device path='/dev/tpm0'/></backend></tpm>"),
    'only an emulated',
  ],
  [withDevices("<tpm model='tpm-spapr'><backend type='emulator'/></tpm>"), 'only an emulated TPM 2.0'],
  [emulated("<encryption secret='x'/>"), 'cannot read an encrypted TPM state'],
  [emulated("<source type='file' path='/a'/>"), "write 'dir'"],
  [emulated("<source type='dir' path='a'/>"), 'write an absolute path'],
])('unsupported TPM %# is refused', (text, expected) => {
  expect(inspect(text).refusals).toMatchObject([{ text: expect.stringContaining(expected) as string }]);
});
