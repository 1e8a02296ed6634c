// Derives the command lines of a COLO primary and secondary from that of the unprotected guest. The topology is the one
// in QEMU's COLO documentation: the primary mirrors input to the secondary and compares the output of both.
import { qmpOption } from '../testbed/qmp.js';

export type ColoRole = 'primary' | 'secondary';

/** The addresses on the sync link. */
export const PRIMARY = '10.77.2.1';
export const SECONDARY = '10.77.2.2';
export const PORTS = { mirror: 9003, replies: 9004, migration: 9998, nbd: 9999 } as const;

/** The files of a COLO pair. They all start with `prefix`. */
export function coloFiles(prefix: string, role: ColoRole) {
  const base = `${prefix}-${role}`;
  return {
    ...{ qmp: `${base}.qmp`, log: `${base}.log`, disk: `${base}.img` },
    /** The secondary's overlays for its own writes and for the state at the last checkpoint. */
    ...{ active: `${base}-active.qcow2`, hidden: `${base}-hidden.qcow2` },
  };
}

function each(option: string, values: readonly string[]): string[] {
  return values.flatMap((value) => [option, value]);
}

function primaryOptions(prefix: string): string[] {
  const listen = 'server=on,wait=off';
  return [
    ...each('-chardev', [
      `socket,id=mirror,host=${PRIMARY},port=${PORTS.mirror},${listen}`,
      `socket,id=secondary-replies,host=${PRIMARY},port=${PORTS.replies},${listen}`,
      ...['replies', 'released'].flatMap((name) => [
        `socket,id=${name}-in,path=${prefix}.${name},${listen}`,
        `socket,id=${name}-out,path=${prefix}.${name}`,
      ]),
    ]),
    ...['-object', 'iothread,id=compare-thread'],
  ];
}

/** The arguments of `object-add` for the primary. They hold all output, so add them only after the guest has booted. */
export const PRIMARY_FILTERS: readonly object[] = [
  { 'qom-type': 'filter-mirror', id: 'input', netdev: 'net0', queue: 'tx', outdev: 'mirror' },
  { 'qom-type': 'filter-redirector', id: 'release', netdev: 'net0', queue: 'rx', indev: 'released-in' },
  { 'qom-type': 'filter-redirector', id: 'hold', netdev: 'net0', queue: 'rx', outdev: 'replies-out' },
  {
    ...{ 'qom-type': 'colo-compare', id: 'compare', iothread: 'compare-thread' },
    ...{ primary_in: 'replies-in', secondary_in: 'secondary-replies', outdev: 'released-out' },
  },
];

function secondaryOptions(): string[] {
  return [
    ...each('-chardev', [
      `socket,id=mirror,host=${PRIMARY},port=${PORTS.mirror}`,
      `socket,id=replies,host=${PRIMARY},port=${PORTS.replies}`,
    ]),
    ...each('-object', [
      'filter-redirector,id=input,netdev=net0,queue=tx,indev=mirror',
      'filter-redirector,id=output,netdev=net0,queue=rx,outdev=replies',
      'filter-rewriter,id=rewriter,netdev=net0,queue=all',
    ]),
    ...['-incoming', `tcp:${SECONDARY}:${PORTS.migration}`],
  ];
}

/** Puts COLO's block replication between the guest's device and `image`, the value of the plain `-blockdev` option. */
function diskOptions(image: string, role: ColoRole, prefix: string): string[] {
  const { active, hidden } = coloFiles(prefix, role);
  const quorum = 'if=none,id=disk0,driver=quorum,read-pattern=fifo,vote-threshold=1,children.0=';
  if (role === 'primary')
    return ['-blockdev', image.replace('node-name=disk0', 'node-name=image'), '-drive', `${quorum}image`];
  const replication = [
    'if=none,id=replica,driver=replication,mode=secondary,top-id=disk0',
    `file.driver=qcow2,file.file.filename=${active}`,
    `file.backing.driver=qcow2,file.backing.file.filename=${hidden},file.backing.backing=parent`,
  ];
  const parent = `if=none,${image.replace('node-name=disk0', 'id=parent')}`;
  return each('-drive', [parent, replication.join(','), `${quorum}replica`]);
}

/**
 * Under TCG, QEMU 7.2 misses guest writes after a checkpoint if the RAM size is a multiple of 256 KiB, because it does
 * not write-protect its TLB again. The secondary's RAM is then corrupt. Any other size selects a slower, correct scan.
 */
function withUnalignedRam(command: readonly string[]): readonly string[] {
  if (!command.some((word) => word.startsWith('tcg'))) return command;
  const size = /(?<=^|^memory-backend.*,size=)(\d+)M(?=,|$)/;
  return command.map((word) => word.replace(size, (_, mib: string) => `${Number(mib) * 1024 + 8}K`));
}

export function coloCommand(plain: readonly string[], role: ColoRole, prefix: string): string[] {
  const command: string[] = [];
  for (const word of withUnalignedRam(plain)) {
    if (word.startsWith('driver=file,node-name=disk0,'))
      command.splice(-1, 1, ...diskOptions(word, role, prefix));
    // colo-compare cannot compare packets that use offloads.
    else if (word.startsWith('tap,')) command.push(`${word},vnet_hdr=off`);
    else command.push(word);
  }
  const own = role === 'primary' ? primaryOptions(prefix) : secondaryOptions();
  return [...command, ...own, ...qmpOption(coloFiles(prefix, role).qmp)];
}
