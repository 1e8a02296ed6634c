// Unsupported procedures for which Kemari or pcs has a command, and the guards against virt-manager's Delete.
import { basename } from 'node:path';
import { notSupported } from '../error.js';
import { domainReference as domain, text } from '../wire/decode.js';
import * as xdr from '../wire/encode.js';
import { PROGRAM } from '../wire/packet.js';
import { procedure, type Procedure } from './procedure.js';

export const EDIT = 'edit /etc/kemari/RESOURCE.xml on every node, then shut the VM down and start it';
const BACKUP = 'use kemari backup and kemari restore';
const NO_PAUSE = 'use shutdown and start, or reset for a guest that has crashed';
const HOST_TOOLS = 'manage storage with the tools of the host';

const REFUSALS: readonly (readonly [numbers: readonly number[], what: string, remedy: string])[] = [
  [
    [10, 309],
    'creating a domain',
    'run kemari import FILE, then: pcs resource create NAME ocf:kemari:vm promotable',
  ],
  [[11, 350], 'defining or editing a domain', `${EDIT}; for a new VM, run kemari import FILE`],
  [[35, 231], 'undefining a domain', 'run pcs resource delete RESOURCE, which keeps the disks'],
  [[8, 13, 160, 161, 392], 'attaching or detaching a device', EDIT],
  [[30, 31, 204], 'changing the memory size', EDIT],
  [[32, 199, 384], 'changing the number of vCPUs', EDIT],
  [[26, 225, 279, 58, 219, 197, 205, 252, 254, 256], 'tuning a running domain', EDIT],
  [[264, 358], 'changing the name, title or metadata', EDIT],
  [[29], 'setting autostart', 'Pacemaker starts every enabled VM; use pcs resource enable or disable'],
  [[34], 'suspending a domain', NO_PAUSE],
  [[55, 232, 54, 233, 182], 'saving or restoring the memory of a domain', 'use shutdown and start'],
  [[185, 192, 193, 411, 421], 'a snapshot, checkpoint or backup job', BACKUP],
  [[240, 266, 290, 345], 'a block job', `to copy the disks, ${BACKUP}`],
  [[335, 336], 'freezing file systems', 'kemari backup freezes them itself'],
  [[164], 'aborting a migration', 'wait for it, then migrate the guest back'],
  [[213, 216, 62], 'this migration protocol', 'run virsh migrate --p2p DOMAIN qemu+ssh://NODE/system'],
  [[94, 165, 259, 260, 208], 'deleting or changing a volume', HOST_TOOLS],
];

function refusal(program: number, number: number, what: string, remedy: string): Procedure {
  const run = () => {
    throw notSupported(what, remedy);
  };
  return { program, number, access: 'read', run };
}

export const refusedProcedures: Readonly<Record<string, Procedure>> = {
  ...Object.fromEntries(
    REFUSALS.flatMap(([numbers, what, remedy]) =>
      numbers.map((number) => [number, refusal(PROGRAM.main, number, what, remedy)]),
    ),
  ),
  // A guest on another node appears paused, so this refusal names that node.
  resume: procedure(28, 'read', { domain }, async (args, session) => {
    await session.findLocal(args.domain);
    throw notSupported('resuming a domain', NO_PAUSE);
  }),
  runMonitorCommand: refusal(PROGRAM.qemu, 1, 'a QEMU monitor command', 'see kemari status --json'),

  // If this lookup fails, virt-manager's Delete unlinks the file itself. It must succeed for every path, in every state of the
  // cluster. virt-manager then asks the server to delete the volume, which is refused.
  findVolumeByPath: procedure(97, 'read', { path: text }, ({ path }) =>
    ['kemari', basename(path) || path, path].map(xdr.text),
  ),
  subscribeToPools: {
    program: PROGRAM.main,
    number: 368,
    access: 'read',
    run: (_, session) => {
      session.is_virt_manager = true;
      throw notSupported('a storage pool', HOST_TOOLS);
    },
  },
};
