// Procedures that start, stop and restart a guest.
import type { ShutdownMode } from '../../engine/power-off.js';
import { isActive, type Domain } from '../domain.js';
import { LibvirtError, notSupported } from '../error.js';
import type { Session } from '../session.js';
import { domainReference as domain, uint, type DomainReference } from '../wire/decode.js';
import * as xdr from '../wire/encode.js';
import { procedure } from './procedure.js';

/** `--force-boot`, `--bypass-cache` and validation change nothing, because a VM has no saved image. */
const HARMLESS_START_FLAGS = 0x4 | 0x8 | 0x10;
const MODE_FLAGS = { acpi: 0x1, agent: 0x2 } as const;

/** The methods that a shutdown or reboot request allows. */
function modesOf(flags: number): ShutdownMode[] {
  const modes = (['acpi', 'agent'] as const).filter(
    (mode) => flags === 0 || (flags & MODE_FLAGS[mode]) !== 0,
  );
  if (modes.length === 0) throw notSupported('this --mode', 'use acpi or agent');
  return modes;
}

async function start(reference: DomainReference, flags: number, session: Session): Promise<Domain> {
  if ((flags & ~HARMLESS_START_FLAGS) !== 0)
    throw notSupported('starting with --paused, --autodestroy or --reset-nvram', 'omit the option');
  const found = await session.find(reference);
  if (found.state === 'stopping')
    throw new LibvirtError(
      'wrong-state',
      `domain ${found.name} is still stopping: wait until it is shut off`,
    );
  if (found.state === 'elsewhere' && found.primary === null)
    throw new LibvirtError(
      'wrong-state',
      `domain ${found.name} is already active: see kemari status ${found.resource}`,
    );
  if (isActive(found))
    throw new LibvirtError(
      'wrong-state',
      `domain ${found.name} is already running on ${found.primary ?? 'this node'}`,
    );
  await session.hypervisor.start(found);
  return await session.find(reference);
}

async function shutDown(reference: DomainReference, flags: number, session: Session): Promise<xdr.Xdr> {
  const modes = modesOf(flags);
  // Scripts repeat the request until the domain is shut off.
  if ((await session.find(reference)).state !== 'stopping')
    await session.hypervisor.shutDown(await session.findLocal(reference), modes);
  return [];
}

async function destroy(reference: DomainReference, session: Session): Promise<xdr.Xdr> {
  const found = await session.findLocal(reference);
  // virt-manager's Delete begins with the same call as its Force Off. It would stop the guest and then be refused.
  if (session.is_virt_manager)
    throw notSupported(
      "virt-manager's Delete or Force Off",
      `use Shut Down, or run virsh destroy ${found.name} with the URI of this connection`,
    );
  await session.hypervisor.destroy(found);
  return [];
}

export const powerProcedures = {
  start: procedure(9, 'change', { domain }, async (args, session) => {
    await start(args.domain, 0, session);
    return [];
  }),
  startWithFlags: procedure(196, 'change', { domain, flags: uint }, async (args, session) =>
    xdr.domainReference(await start(args.domain, args.flags, session)),
  ),
  shutDown: procedure(33, 'change', { domain }, (args, session) => shutDown(args.domain, 0, session)),
  shutDownWithFlags: procedure(258, 'change', { domain, flags: uint }, (args, session) =>
    shutDown(args.domain, args.flags, session),
  ),
  destroy: procedure(12, 'change', { domain }, (args, session) => destroy(args.domain, session)),
  destroyWithFlags: procedure(234, 'change', { domain, flags: uint }, (args, session) =>
    destroy(args.domain, session),
  ),
  reboot: procedure(27, 'change', { domain, flags: uint }, async (args, session) => {
    await session.hypervisor.reboot(await session.findLocal(args.domain), modesOf(args.flags));
    return [];
  }),
  reset: procedure(245, 'change', { domain, flags: uint }, async (args, session) => {
    await session.hypervisor.reset(await session.findLocal(args.domain));
    return [];
  }),
};
