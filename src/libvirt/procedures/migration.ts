// Maps a migration to a switchover. With --p2p, the client makes only the call `perform`. Otherwise it calls both nodes:
//
//   begin (source) → prepare (target) → perform (source) → finish (target) → confirm (source)
//
// Only `perform` changes anything.
import { LibvirtError, notSupported } from '../error.js';
import {
  domainReference as domain,
  int,
  opaque as cookie,
  optional,
  stringParameters as parameters,
  text,
  uint,
} from '../wire/decode.js';
import * as xdr from '../wire/encode.js';
import { procedure } from './procedure.js';

const NO_COOKIE = xdr.text('');
/** `--suspend` and `--offline`. */
const REFUSED_FLAGS = 0x20 | 0x400;

/**
 * `begin` returns this in place of the domain XML, and the client passes it to the target. A real libvirtd rejects it, and
 * so cannot start a second QEMU on the guest's disks.
 */
const ticketFor = (uuid: string) => `<needs-a-kemari-uri-as-target uuid='${uuid}'/>`;
const TICKET = /^<needs-a-kemari-uri-as-target uuid='([\da-f-]{36})'\/>$/;

function uuidOfTicket(given: ReadonlyMap<string, string>): string {
  const uuid = TICKET.exec(given.get('destination_xml') ?? '')?.[1];
  if (uuid === undefined) throw notSupported('migrating a VM from libvirt', 'use kemari import');
  return uuid;
}

function checkRequest(name: string, given: ReadonlyMap<string, string>, flags: number): void {
  const xml = given.get('destination_xml') ?? given.get('persistent_xml');
  const isChanged =
    (given.get('destination_name') ?? name) !== name || (xml !== undefined && !TICKET.test(xml));
  if (isChanged || (flags & REFUSED_FLAGS) !== 0)
    throw notSupported('migrating with --dname, --xml, --suspend or --offline', 'omit the option');
}

function hostOf(uri: string | undefined): string {
  const host = uri !== undefined && URL.canParse(uri) ? new URL(uri).hostname : '';
  if (host !== '') return host;
  throw new LibvirtError('invalid-argument', 'the target URI has no host: write qemu+ssh://NODE/system');
}

export const migrationProcedures = {
  begin: procedure(302, 'change', { domain, parameters, flags: uint }, async (args, session) => {
    const { name, uuid } = await session.findLocal(args.domain);
    checkRequest(name, args.parameters, args.flags);
    return [NO_COOKIE, xdr.text(ticketFor(uuid))];
  }),
  prepare: procedure(303, 'change', { parameters, cookie, flags: uint }, async (args, session) => {
    const uuid = uuidOfTicket(args.parameters);
    await session.search(uuid, (one) => one.uuid === uuid);
    return [NO_COOKIE, xdr.optionalText(`kemari://${await session.hypervisor.nodeName()}`)];
  }),
  perform: procedure(
    305,
    'change',
    { domain, target: optional(text), parameters, cookie, flags: uint },
    async (args, session) => {
      const found = await session.findLocal(args.domain);
      checkRequest(found.name, args.parameters, args.flags);
      await session.hypervisor.migrate(found, hostOf(args.target ?? args.parameters.get('migrate_uri')));
      return NO_COOKIE;
    },
  ),
  finish: procedure(
    306,
    'change',
    { parameters, cookie, flags: uint, cancelled: int },
    async (args, session) => {
      // The client reports the error of `perform` instead of this one.
      if (args.cancelled !== 0) throw new LibvirtError('failed', 'the source node did not move the guest');
      const uuid = uuidOfTicket(args.parameters);
      return [xdr.domainReference(await session.search(uuid, (one) => one.uuid === uuid)), NO_COOKIE];
    },
  ),
  confirm: procedure(307, 'change', { domain, parameters, cookie, flags: uint, cancelled: int }, () => []),
};
