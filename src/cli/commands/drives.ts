import type { Command } from './command.js';

const RESOURCE = { name: 'resource', required: true, summary: 'Resource whose guest runs on this node' };
const FAILURE = [1, 'The guest does not run on this node, or the change was refused or failed.'] as const;

/** Commands that change a drive of the running guest. */
export const driveCommands: readonly Command[] = [
  {
    name: 'resize',
    summary: 'Grow a disk of a running guest',
    description:
      'Grow a disk while the guest runs and stays protected. The command grows a raw or qcow2 image itself. Extend a block device or an NBD export on all nodes first. A disk never shrinks.',
    kind: 'operator',
    arguments: [
      RESOURCE,
      { name: 'disk', required: true, summary: 'Target name of the disk, such as vda' },
      { name: 'size', required: true, summary: 'New size with the unit B, K, M, G or T; + adds to the size' },
    ],
    examples: [
      ['kemari resize vm1 vda 40G', 'Grow vda to 40 GiB'],
      ['kemari resize vm1 vda +10G', 'Add 10 GiB'],
    ],
    codes: [[0, 'The disk has the new size.'], FAILURE],
    run: async (env, { arguments: [resource = '', disk = '', size = ''] }) =>
      (await import('../guest/resize.js')).resize(resource, disk, size, env),
  },
  {
    name: 'media',
    summary: 'Insert or eject a CD in a running guest',
    description:
      'Change the medium of a CD-ROM drive while the guest runs and stays protected. The ISO image must have the same path on all nodes. The change also applies to later cold boots.',
    kind: 'operator',
    arguments: [
      RESOURCE,
      { name: 'drive', required: true, summary: 'Target name of the CD-ROM drive, such as sda' },
      { name: 'file', required: false, summary: 'ISO image to insert' },
    ],
    switches: [
      { name: 'eject', summary: 'Empty the drive' },
      { name: 'force', summary: 'Open the tray although the guest has locked it' },
    ],
    examples: [
      ['kemari media vm1 sda /srv/iso/debian.iso', 'Insert an image'],
      ['kemari media vm1 sda --eject', 'Remove it'],
    ],
    codes: [[0, 'The drive has the new medium.'], FAILURE],
    run: async (env, { arguments: [name = '', target = '', file], switches }) =>
      (await import('../guest/media.js')).media(
        { name, target, file, eject: switches.has('eject'), force: switches.has('force') },
        env,
      ),
  },
];
