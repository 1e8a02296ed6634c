// Procedures that return the counters of a domain.
import { quote } from '../../common/error.js';
import { printable } from '../../common/printable.js';
import {
  isActive,
  isLocal,
  matchesFilter,
  requireDrive,
  requireLocal,
  STATES,
  type Domain,
  type LocalDomain,
} from '../domain.js';
import { LibvirtError } from '../error.js';
import type { DiskUsage, Hypervisor, Traffic } from '../hypervisor.js';
import { domainReference as domain, list, text, uint } from '../wire/decode.js';
import * as xdr from '../wire/encode.js';
import { procedure } from './procedure.js';

const { parameter } = xdr;
/** The value of a counter that is not available. */
const UNKNOWN = -1;
const MEMORY_TAG = { balloon: 6, resident: 7 } as const;
/** The flags of a statistics request that select domains. */
const FILTER_FLAGS = 0xff;

type Group = (domain: Domain, hypervisor: Hypervisor) => xdr.Xdr[] | Promise<xdr.Xdr[]>;

function ifLocal(read: (domain: LocalDomain, hypervisor: Hypervisor) => Promise<xdr.Xdr[]>): Group {
  return (one, hypervisor) => (isLocal(one) ? read(one, hypervisor) : []);
}

const state: Group = (one) => {
  const [code, reason] = STATES[one.state];
  return [parameter.int('state.state', code), parameter.int('state.reason', reason)];
};

const cpu = ifLocal(async (one, hypervisor) => {
  const { user_ns, system_ns } = await hypervisor.processUsage(one);
  const times = { time: user_ns + system_ns, user: user_ns, system: system_ns };
  return Object.entries(times).map(([name, time]) => parameter.uhyper(`cpu.${name}`, time));
});

const memory: Group = async (one, hypervisor) => {
  const resident = isLocal(one) && { rss: (await hypervisor.processUsage(one)).resident_kib };
  const sizes = { current: one.memory_kib, maximum: one.memory_kib, ...resident };
  return Object.entries(sizes).map(([name, size]) => parameter.uhyper(`balloon.${name}`, size));
};

const vcpus: Group = async (one, hypervisor) => {
  const times = isLocal(one) ? (await hypervisor.processUsage(one)).vcpu_ns : [];
  return [
    ...['current', 'maximum'].map((name) => parameter.uint(`vcpu.${name}`, one.vcpus)),
    ...[...times].map(([number, time]) => parameter.uhyper(`vcpu.${number}.time`, time)),
  ];
};

function trafficParameters(prefix: string, [bytes, pkts, errs, drop]: Traffic): xdr.Xdr[] {
  return Object.entries({ bytes, pkts, errs, drop }).map(([name, value]) =>
    parameter.uhyper(`${prefix}.${name}`, value),
  );
}

const interfaces = ifLocal(async (one, hypervisor) => {
  const usage = [...(await hypervisor.interfaceUsage(one))];
  return [
    parameter.uint('net.count', usage.length),
    ...usage.flatMap(([name, { received, sent }], index) => [
      parameter.text(`net.${index}.name`, name),
      ...trafficParameters(`net.${index}.rx`, received),
      ...trafficParameters(`net.${index}.tx`, sent),
    ]),
  ];
});

function diskParameters(prefix: string, usage: DiskUsage): xdr.Xdr[] {
  return Object.entries({
    'rd.reqs': usage.reads,
    'rd.bytes': usage.read_bytes,
    'wr.reqs': usage.writes,
    'wr.bytes': usage.written_bytes,
    capacity: usage.capacity_bytes,
  }).map(([name, value]) => parameter.uhyper(`${prefix}.${name}`, value));
}

const drives: Group = async (one, hypervisor) => {
  const disks = isLocal(one) ? await hypervisor.diskUsage(one) : undefined;
  return [
    parameter.uint('block.count', one.drives.length),
    ...one.drives.flatMap(({ name, path }, index) => {
      const usage = disks?.get(name);
      return [
        parameter.text(`block.${index}.name`, name),
        ...(path === undefined ? [] : [parameter.text(`block.${index}.path`, path)]),
        ...(usage ? diskParameters(`block.${index}`, usage) : []),
      ];
    }),
  ];
};

/** A request selects group N with bit N, and all groups with 0. */
const GROUPS: readonly Group[] = [state, cpu, memory, vcpus, interfaces, drives];

async function recordOf(one: Domain, selection: number, hypervisor: Hypervisor): Promise<xdr.Xdr> {
  const parameters = [];
  for (const [bit, group] of GROUPS.entries())
    if (selection === 0 || (selection & (1 << bit)) !== 0) parameters.push(...(await group(one, hypervisor)));
  return [xdr.domainReference(one), xdr.list(parameters)];
}

/** An exporter asks each active domain for its counters, and one error fails its whole scrape. */
function lacksCounters(one: Domain): boolean {
  return isActive(one) && !isLocal(one);
}

const unknownCounters = (length: number): xdr.Xdr => Array.from({ length }, () => xdr.hyper(UNKNOWN));

export const statisticsProcedures = {
  getAll: procedure(
    344,
    'read',
    { domains: list(domain), selection: uint, flags: uint },
    async ({ domains, selection, flags }, { watcher, hypervisor }) => {
      const isNamed = (one: Domain) => domains.length === 0 || domains.some(({ uuid }) => uuid === one.uuid);
      const selected = (await watcher.domains()).filter(
        (one) => isNamed(one) && matchesFilter(one, flags & FILTER_FLAGS),
      );
      return xdr.list(await Promise.all(selected.map((one) => recordOf(one, selection, hypervisor))));
    },
  ),
  getDisk: procedure(64, 'read', { domain, disk: text }, async (args, session) => {
    const any = await session.find(args.domain);
    if (lacksCounters(any)) return unknownCounters(5);
    const found = requireLocal(any);
    // An empty name asks for the sum of all disks.
    const selected = args.disk === '' ? found.drives : [requireDrive(found, args.disk)];
    const disks = await session.hypervisor.diskUsage(found);
    const usages = selected.flatMap(({ name }) => disks.get(name) ?? []);
    const sum = (key: keyof DiskUsage) => usages.reduce((total, usage) => total + usage[key], 0);
    // The last field counts errors.
    return [sum('reads'), sum('read_bytes'), sum('writes'), sum('written_bytes'), UNKNOWN].map(xdr.hyper);
  }),
  getInterface: procedure(65, 'read', { domain, device: text }, async (args, session) => {
    const any = await session.find(args.domain);
    if (lacksCounters(any)) return unknownCounters(8);
    const found = requireLocal(any);
    const usage = (await session.hypervisor.interfaceUsage(found)).get(args.device);
    if (usage) return [...usage.received, ...usage.sent].map(xdr.hyper);
    const message = `domain ${found.name} has no interface "${printable(quote(args.device))}": see virsh domiflist`;
    throw new LibvirtError('invalid-argument', message);
  }),
  getMemory: procedure(159, 'read', { domain, most: uint, flags: uint }, async (args, session) => {
    const found = await session.findLocal(args.domain);
    const { resident_kib } = await session.hypervisor.processUsage(found);
    const entries = [
      [xdr.int(MEMORY_TAG.balloon), xdr.hyper(found.memory_kib)],
      [xdr.int(MEMORY_TAG.resident), xdr.hyper(resident_kib)],
    ];
    return xdr.list(entries.slice(0, args.most));
  }),
};
