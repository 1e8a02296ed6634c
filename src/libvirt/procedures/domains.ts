// Procedures that list, find and describe domains.
import { isActive, isLocal, matchesFilter, STATES, type Domain } from '../domain.js';
import { LibvirtError } from '../error.js';
import type { Session } from '../session.js';
import { domainReference as domain, int, optional, text, uint, uuid } from '../wire/decode.js';
import * as xdr from '../wire/encode.js';
import { procedure, type Procedure } from './procedure.js';

const XML_INACTIVE = 0x2;
const SHUT_OFF_MIGRATED = [5, 4] as const;
const METADATA_TYPES = ['description', 'title'] as const;

async function listDomains({ watcher }: Session, active: boolean): Promise<Domain[]> {
  return (await watcher.domains()).filter((one) => isActive(one) === active);
}

/** virt-manager would open the display of a paused domain. Its user reads the guest's node in the title. */
function stateOf({ state }: Domain, { is_virt_manager }: Session): readonly [state: number, reason: number] {
  return state === 'elsewhere' && is_virt_manager ? SHUT_OFF_MIGRATED : STATES[state];
}

/** A procedure that reads one property of a domain. */
function property(
  number: number,
  read: (domain: Domain, session: Session) => xdr.Xdr,
  hasFlags = false,
): Procedure {
  const fields = hasFlags ? { domain, flags: uint } : { domain };
  return procedure<{ domain: typeof domain }>(number, 'read', fields, async (args, session) =>
    read(await session.find(args.domain), session),
  );
}

export const domainProcedures = {
  listAll: procedure(273, 'read', { wanted: int, flags: uint }, async ({ wanted, flags }, { watcher }) => {
    const found = (await watcher.domains()).filter((one) => matchesFilter(one, flags));
    return [xdr.list(wanted === 0 ? [] : found.map(xdr.domainReference)), xdr.int(found.length)];
  }),
  countActive: procedure(51, 'read', {}, async (_, session) =>
    xdr.int((await listDomains(session, true)).length),
  ),
  listActive: procedure(37, 'read', { most: uint }, async ({ most }, session) =>
    xdr.list((await listDomains(session, true)).slice(0, most).map(({ id }) => xdr.int(id))),
  ),
  countInactive: procedure(25, 'read', {}, async (_, session) =>
    xdr.int((await listDomains(session, false)).length),
  ),
  listInactive: procedure(21, 'read', { most: uint }, async ({ most }, session) =>
    xdr.list((await listDomains(session, false)).slice(0, most).map(({ name }) => xdr.text(name))),
  ),

  findById: procedure(22, 'read', { id: int }, async ({ id }, session) =>
    xdr.domainReference(await session.search(String(id), (one) => isActive(one) && one.id === id)),
  ),
  findByName: procedure(23, 'read', { name: text }, async ({ name }, session) =>
    xdr.domainReference(
      await session.search(
        name,
        (one) => one.name === name,
        (one) => one.resource === name,
      ),
    ),
  ),
  findByUuid: procedure(24, 'read', { uuid }, async (args, session) =>
    xdr.domainReference(await session.search(args.uuid, (one) => one.uuid === args.uuid)),
  ),

  getXml: procedure(14, 'read', { domain, flags: uint }, async (args, session) => {
    const found = await session.find(args.domain);
    if ((args.flags & XML_INACTIVE) !== 0) return xdr.text(found.inactive_xml);
    if (session.is_virt_manager) session.dumped.set(found.resource, found);
    return xdr.text(found.xml);
  }),
  getMetadata: procedure(
    265,
    'read',
    { domain, type: uint, namespace: optional(text), flags: uint },
    async (args, session) => {
      const [found, key] = [await session.find(args.domain), METADATA_TYPES[args.type]];
      if (key) return xdr.text(found[key]);
      throw new LibvirtError('no-metadata', 'Kemari does not look up <metadata>: read it with virsh dumpxml');
    },
  ),
  getInfo: procedure(16, 'read', { domain }, async (args, session) => {
    const current = await session.find(args.domain);
    // virt-manager reads the XML and then the state. If the guest arrived in between, it would open a display
    // without a port and never try again. The event of the arrival makes it read both again.
    const found = session.dumped.get(current.resource) ?? current;
    session.dumped.delete(current.resource);
    const usage = isLocal(found) ? await session.hypervisor.processUsage(found) : undefined;
    const cpu_ns = usage ? usage.user_ns + usage.system_ns : 0;
    const memory = xdr.hyper(found.memory_kib);
    return [xdr.int(stateOf(found, session)[0]), memory, memory, xdr.int(found.vcpus), xdr.hyper(cpu_ns)];
  }),
  getState: property(212, (one, session) => stateOf(one, session).map(xdr.int), true),
  getOsType: property(19, () => xdr.text('hvm')),
  getMaxMemory: property(17, ({ memory_kib }) => xdr.hyper(memory_kib)),
  getAutostart: property(15, ({ is_enabled }) => xdr.int(is_enabled)),
  isActive: property(150, (one, session) => xdr.int(stateOf(one, session)[0] !== STATES.off[0])),
  isPersistent: property(151, () => xdr.int(true)),
  hasManagedSave: property(183, () => xdr.int(false), true),
  // The job type "none", and eleven counters. Clients poll this during a migration.
  getJob: property(163, () => [xdr.int(0), Array.from({ length: 11 }, () => xdr.hyper(0))]),
};
