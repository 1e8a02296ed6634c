// The message table. libvirt only ever adds procedures, so a number keeps its meaning and its fields.
import { notSupported } from '../error.js';
import { PROGRAM, type Header } from '../wire/packet.js';
import { connectionProcedures } from './connection.js';
import { domainProcedures } from './domains.js';
import { driveProcedures } from './drives.js';
import { guestProcedures } from './guest.js';
import { migrationProcedures } from './migration.js';
import { powerProcedures } from './power.js';
import type { Procedure } from './procedure.js';
import { refusedProcedures } from './refused.js';
import { statisticsProcedures } from './statistics.js';

export const procedures: readonly Procedure[] = [
  connectionProcedures,
  domainProcedures,
  statisticsProcedures,
  powerProcedures,
  migrationProcedures,
  driveProcedures,
  guestProcedures,
  refusedProcedures,
].flatMap((group) => Object.values(group));

/** @throws LibvirtError not-supported */
export function findProcedure({ program, procedure }: Header): Procedure {
  const found = procedures.find((one) => one.program === program && one.number === procedure);
  if (found) return found;
  const name = `${program === PROGRAM.qemu ? 'QEMU' : 'libvirt'} call ${procedure}`;
  throw notSupported(`this operation (${name})`, 'see the table in docs/virsh.md');
}
