import { expect, test } from 'vitest';
import { withNamedFirmware } from '../../../src/cli/adopt/named-firmware.js';

const convert = (os: string) => withNamedFirmware(`<domain>${os}</domain>`, 'vm1.xml');
const LOADER = '<loader readonly="yes" type="pflash">/OVMF_CODE.fd</loader>';

test('a definition that names its loader no longer asks libvirt to select one', () => {
  const features = '<firmware><feature enabled="no" name="secure-boot"/></firmware>';
  expect(convert(`<os firmware="efi">${features}${LOADER}</os>`)).toContain(`<os>${LOADER}</os>`);
});

test.each(['', '<features><acpi/></features>', '<features><smm state="on"/></features>'])(
  'a loader for Secure Boot gets SMM once, beside "%s"',
  (features) => {
    const converted = convert(
      `<os firmware="efi"><loader secure="yes">/OVMF_CODE.fd</loader></os>${features}`,
    );
    expect(converted?.match(/<features>|<smm state="on"\/>/g)).toEqual(['<features>', '<smm state="on"/>']);
  },
);

test('any other definition stays as it is', () => {
  const others = [`<os>${LOADER}</os>`, '<os firmware="efi"><loader secure="yes"/></os>', ''];
  expect(others.map(convert)).toEqual([undefined, undefined, undefined]);
});
