// Procedures that talk to the guest: the serial console and the QEMU guest agent.
import * as v from 'valibot';
import { parseLine } from '../../common/message.js';
import { LibvirtError, notSupported } from '../error.js';
import { libvirtLimits } from '../limits.js';
import { domainReference as domain, int, optional, text, uint } from '../wire/decode.js';
import * as xdr from '../wire/encode.js';
import { PROGRAM } from '../wire/packet.js';
import { procedure } from './procedure.js';

const FIRST_CONSOLE: readonly (string | undefined)[] = [undefined, 'serial0', 'console0'];
/** The timeout of `virsh qemu-agent-command --block`. Other values below 1 select the default. */
const BLOCK = -2;

/** The guest is not trusted. libvirt's clients reject longer lists. */
const name = v.pipe(v.string(), v.maxLength(256), v.regex(/^\P{Cc}*$/u));
const address = v.object({
  'ip-address-type': v.picklist(['ipv4', 'ipv6']),
  'ip-address': name,
  prefix: v.pipe(v.number(), v.integer(), v.minValue(0), v.maxValue(128)),
});
const guestInterfaces = v.pipe(
  v.array(
    v.object({
      name,
      'hardware-address': v.optional(name),
      'ip-addresses': v.optional(v.pipe(v.array(address), v.maxLength(2048)), []),
    }),
  ),
  v.maxLength(2048),
);

function encodeInterface(nic: v.InferOutput<typeof guestInterfaces>[number]): xdr.Xdr {
  const addresses = nic['ip-addresses'].map((one) => [
    xdr.int(one['ip-address-type'] === 'ipv6'),
    xdr.text(one['ip-address']),
    xdr.int(one.prefix),
  ]);
  return [xdr.text(nic.name), xdr.optionalText(nic['hardware-address']), xdr.list(addresses)];
}

function agentTimeout(seconds: number): number {
  const { agent_default_ms, agent_max_ms } = libvirtLimits;
  if (seconds === BLOCK) return agent_max_ms;
  return seconds > 0 ? Math.min(seconds * 1000, agent_max_ms) : agent_default_ms;
}

export const guestProcedures = {
  openConsole: procedure(
    201,
    'guest',
    { domain, device: optional(text), flags: uint },
    async (args, session, call) => {
      if (!FIRST_CONSOLE.includes(args.device))
        throw notSupported('a second console', 'omit the device name');
      session.streams.attach(
        call,
        await session.hypervisor.openConsole(await session.findLocal(args.domain)),
      );
      return [];
    },
  ),
  // Kemari runs no DHCP server, so the guest agent answers for every source.
  getAddresses: procedure(353, 'guest', { domain, source: uint, flags: uint }, async (args, session) => {
    const found = await session.findLocal(args.domain);
    const request = { execute: 'guest-network-get-interfaces' };
    const reply = await session.hypervisor.askGuestAgent(found, request, libvirtLimits.agent_default_ms);
    const parsed = v.safeParse(guestInterfaces, reply);
    if (parsed.success) return xdr.list(parsed.output.map(encodeInterface));
    const message = `the guest agent of ${found.name} sent an invalid interface list: check it in the guest`;
    throw new LibvirtError('failed', message);
  }),
  runAgentCommand: {
    ...procedure(3, 'guest', { domain, command: text, seconds: int, flags: uint }, async (args, session) => {
      const request = parseLine(args.command);
      if (typeof request?.['execute'] !== 'string')
        throw new LibvirtError('invalid-argument', 'invalid agent command: write {"execute":"guest-ping"}');
      const found = await session.findLocal(args.domain);
      const result = await session.hypervisor.askGuestAgent(found, request, agentTimeout(args.seconds));
      return xdr.optionalText(JSON.stringify({ return: result }));
    }),
    program: PROGRAM.qemu,
  },
};
