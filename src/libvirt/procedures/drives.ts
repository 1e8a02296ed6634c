// Maps `virsh blockresize` to `kemari resize`, and `virsh change-media` to `kemari media`.
import { isAbsolute } from 'node:path';
import { attributeAt, find, parseXml, XmlError, type Element } from '../../common/xml.js';
import { requireDrive } from '../domain.js';
import { LibvirtError, notSupported } from '../error.js';
import { domainReference as domain, text, uhyper, uint } from '../wire/decode.js';
import { procedure } from './procedure.js';
import { EDIT } from './refused.js';

const SIZE_IN_BYTES = 0x1;
const UPDATE = { live: 0x1, config: 0x2, force: 0x4 } as const;

function parseDevice(xml: string): Element {
  try {
    return parseXml(xml);
  } catch (error) {
    if (!(error instanceof XmlError)) throw error;
    throw new LibvirtError(
      'invalid-argument',
      `line ${error.line} of the device XML is malformed: correct it`,
    );
  }
}

/** @returns the target name of a CD-ROM drive, and its image or null */
function readMedium(device: Element): [target: string, path: string | null] {
  if (device.name !== 'disk' || device.attributes.get('device') !== 'cdrom')
    throw notSupported('changing a device other than a CD-ROM drive', EDIT);
  const source = find(device, 'source')?.attributes;
  const path = source?.get('file') ?? source?.get('dev') ?? '';
  if (source?.has('protocol') === true || source?.has('pool') === true || (path !== '' && !isAbsolute(path)))
    throw notSupported('this kind of medium', 'give the absolute path of an ISO image that all nodes have');
  return [attributeAt(device, 'target', 'dev') ?? '', path === '' ? null : path];
}

export const driveProcedures = {
  resize: procedure(
    251,
    'change',
    { domain, disk: text, size: uhyper, flags: uint },
    async (args, session) => {
      if ((args.flags & ~SIZE_IN_BYTES) !== 0) throw notSupported('blockresize --capacity', 'give the size');
      const bytes = Number(args.size) * (args.flags === SIZE_IN_BYTES ? 1 : 1024);
      if (!Number.isSafeInteger(bytes))
        throw new LibvirtError('invalid-argument', 'the size is 8 PiB or more: check its unit');
      const found = await session.findLocal(args.domain);
      await session.hypervisor.resize(found, requireDrive(found, args.disk).name, bytes);
      return [];
    },
  ),
  changeMedium: procedure(174, 'change', { domain, xml: text, flags: uint }, async (args, session) => {
    const [target, path] = readMedium(parseDevice(args.xml));
    if ((args.flags & (UPDATE.live | UPDATE.config)) === UPDATE.config)
      throw notSupported('changing a medium only for the next boot', `add --live, or ${EDIT}`);
    const found = await session.findLocal(args.domain);
    const isForced = (args.flags & UPDATE.force) !== 0;
    await session.hypervisor.changeMedium(found, requireDrive(found, target).name, path, isForced);
    return [];
  }),
};
