// A valid request for each procedure that has arguments.
import * as xdr from '../../src/libvirt/wire/encode.js';
import { PROGRAM } from '../../src/libvirt/wire/packet.js';
import { REFERENCE, UUID } from './fixture.js';

export type Request = readonly [procedure: number, body: xdr.Xdr, program?: number];

const zero = xdr.int(0);
const cookie = xdr.text('');
const parameters = xdr.list([
  xdr.parameter.text('destination_xml', `<needs-a-kemari-uri-as-target uuid='${UUID}'/>`),
  xdr.parameter.uhyper('bandwidth', 100),
]);
const each = (numbers: readonly number[], body: xdr.Xdr) => numbers.map((number): Request => [number, body]);

export const READING: readonly Request[] = [
  ...each([15, 16, 17, 19, 150, 151, 163], REFERENCE),
  ...each([14, 183, 212], [REFERENCE, zero]),
  ...each([21, 37, 60, 317], xdr.int(9)),
  [159, [REFERENCE, xdr.int(1), zero]],
  [22, xdr.int(4242)],
  [23, xdr.text('web')],
  [24, Buffer.from(UUID.replaceAll('-', ''), 'hex')],
  [64, [REFERENCE, xdr.text('vda')]],
  [65, [REFERENCE, xdr.text('kvm1')]],
  [97, xdr.text('/srv/vm1.img')],
  [265, [REFERENCE, xdr.int(1), xdr.optionalText(undefined), zero]],
  [273, [xdr.int(1), zero]],
  [316, [zero, xdr.int(true), REFERENCE]],
  [344, [xdr.list([REFERENCE]), zero, zero]],
];

export const CHANGING: readonly Request[] = [
  ...each([9, 12, 33], REFERENCE),
  ...each([27, 196, 234, 245, 258], [REFERENCE, zero]),
  [
    174,
    [REFERENCE, xdr.text("<disk device='cdrom'><source file='/a.iso'/><target dev='hdc'/></disk>"), zero],
  ],
  [251, [REFERENCE, xdr.text('vda'), xdr.hyper(1 << 21), zero]],
  [201, [REFERENCE, xdr.optionalText(undefined), zero]],
  [302, [REFERENCE, parameters, zero]],
  [303, [parameters, cookie, zero]],
  [305, [REFERENCE, xdr.optionalText('qemu+ssh://n2/system'), parameters, cookie, zero]],
  [306, [parameters, cookie, zero, zero]],
  [307, [REFERENCE, parameters, cookie, zero, zero]],
  [353, [REFERENCE, xdr.int(1), zero]],
  [3, [REFERENCE, xdr.text('{"execute":"guest-ping"}'), xdr.int(-1), zero], PROGRAM.qemu],
];
