// Resolvers edit the parsed document, and the pure reader in src/domain then reads the result.
import { find, type XmlDocument } from '../common/xml.js';
import type { Finding } from '../domain/finding.js';
import { foreignKindOf, isXenDomain } from '../domain/platform.js';
import { inspectDomain, type Allowed, type DomainReport } from '../domain/read-domain.js';
import type { HostProbes } from '../host/probes.js';
import { pinAddresses } from './addresses.js';
import { inspectChains, type Chain } from './backing-chain.js';
import { resolveCpu, warnOfPassthrough } from './cpu.js';
import { dropFeatures } from './drop.js';
import { resolveEmulator } from './emulator.js';
import { checkFilters } from './filters.js';
import { replaceForeignLoader, selectFirmware } from './firmware.js';
import { selectHardwareVersion } from './hardware-version.js';
import { resolveHpet } from './hpet.js';
import { resolveMacAddresses, resolveUuid } from './identity.js';
import { resolveMachine } from './machine.js';
import { reportImpliedNesting } from './nesting.js';
import {
  assignBridges,
  missingBridgeOptions,
  resolveNetworks,
  warnOfJoins,
  type BridgeOption,
} from './network.js';
import { addImpliedNvram, reportMissingNvram, resolveNvram } from './nvram.js';
import { removeRepeats } from './repeats.js';
import { Resolution, type Resolver } from './resolution.js';
import { resolveVolumes } from './volume.js';
import { removeEmptyMacAddresses, resolveXenEmulator } from './xen.js';

interface Resolvers {
  /** What must be decided once for all nodes. The emulator comes first, because later resolvers query it. */
  readonly atImport: readonly Resolver[];
  /** What libvirt resolves each time it starts a domain. An inactive dump leaves these settings open. */
  readonly atStart: readonly Resolver[];
  /** The last steps of an import, which read the resolved domain. */
  readonly afterImport: readonly Resolver[];
}

const FOR_QEMU: Resolvers = {
  atImport: [
    resolveEmulator,
    resolveMachine,
    addImpliedNvram,
    replaceForeignLoader,
    resolveUuid,
    resolveMacAddresses,
    reportImpliedNesting,
  ],
  atStart: [resolveCpu, resolveHpet, selectFirmware, resolveNvram, resolveNetworks, resolveVolumes],
  afterImport: [reportMissingNvram, selectHardwareVersion, pinAddresses, warnOfPassthrough],
};

const FOR_XEN: Resolvers = {
  atImport: [resolveXenEmulator, resolveUuid, removeEmptyMacAddresses, resolveMacAddresses],
  atStart: [resolveNetworks, resolveVolumes],
  afterImport: [],
};

function resolversOf({ root }: XmlDocument): Resolvers {
  return isXenDomain(root) ? FOR_XEN : FOR_QEMU;
}

export interface ImportChoices {
  readonly allowed: Allowed;
  readonly bridges: readonly BridgeOption[];
  /** Features of the support table to remove. */
  readonly drop: readonly string[];
}

export interface ImportReport extends DomainReport {
  readonly changes: readonly Finding[];
  readonly warnings: readonly Finding[];
  readonly chains: readonly Chain[];
  /** The values of `--bridge` that the remaining problems need, with a placeholder for each bridge. */
  readonly missingBridges: readonly string[];
}

function byLine<T extends Finding>(...lists: readonly (readonly T[])[]): T[] {
  return lists.flat().sort((one, other) => one.line - other.line);
}

async function run(
  document: XmlDocument,
  resolvers: readonly Resolver[],
  host: HostProbes,
): Promise<Resolution> {
  const result = new Resolution();
  if (document.root.name === 'domain' && !foreignKindOf(document.root))
    for (const resolver of [removeRepeats, ...resolvers]) await resolver(document.root, result, host);
  return result;
}

function inspect(document: XmlDocument, allowed: Allowed, { failures, notices }: Resolution): DomainReport {
  const report = inspectDomain(document.root, allowed);
  const explained = new Set(failures.map(({ feature }) => feature));
  return {
    vm: failures.length === 0 ? report.vm : undefined,
    refusals: byLine(
      failures,
      report.refusals.filter(({ feature }) => !explained.has(feature)),
    ),
    notices: byLine(notices, report.notices),
  };
}

/** Reads a domain as this host would run it. The resolved settings are reported as notices. */
export async function resolveForStart(
  document: XmlDocument,
  allowed: Allowed,
  host: HostProbes,
): Promise<DomainReport> {
  const result = await run(document, resolversOf(document).atStart, host);
  const report = inspect(document, allowed, result);
  return { ...report, notices: byLine(result.changes, report.notices) };
}

/** Like {@link resolveForStart}, but also compares each <backingStore> with the image headers. */
export async function resolveForCheck(
  document: XmlDocument,
  allowed: Allowed,
  host: HostProbes,
): Promise<DomainReport & Pick<ImportReport, 'chains'>> {
  const report = await resolveForStart(document, allowed, host);
  const chains = await inspectChains(document.root, host);
  const differences = chains.flatMap(({ difference }) => difference ?? []);
  const vm = differences.length === 0 ? report.vm : undefined;
  return { ...report, vm, refusals: byLine(report.refusals, differences), chains };
}

/** Removes each <backingStore> that only repeats the headers. It would not fit the blank image of a replica. */
function settleChains(chains: readonly Chain[], result: Resolution): void {
  for (const { disk, difference, isConfirmed, bases } of chains) {
    if (difference) result.failures.push({ ...difference, feature: 'backing-store' });
    const store = find(disk, 'backingStore');
    if (!store || !isConfirmed || bases.length === 0) continue;
    store.remove();
    result.changed(store, 'removed <backingStore>, because the image headers name the same base images');
  }
}

/** Edits the document so that it means the same on every node. */
export async function resolveForImport(
  document: XmlDocument,
  { allowed, bridges, drop }: ImportChoices,
  host: HostProbes,
): Promise<ImportReport> {
  const input = document.root;
  const { atImport, atStart, afterImport } = resolversOf(document);
  const resolvers = [
    ...atImport,
    assignBridges(bridges),
    ...atStart,
    warnOfJoins(input, bridges),
    ...afterImport,
  ];
  const result = await run(document, resolvers, host);
  const chains = await inspectChains(document.root, host);
  settleChains(chains, result);
  const needed = missingBridgeOptions(input, document.root, bridges);
  const dropped = dropFeatures(document, drop, allowed);
  await checkFilters(document.root, result, host);
  const report = inspect(document, allowed, result);
  return {
    ...report,
    changes: byLine(result.changes, dropped),
    warnings: result.warnings,
    chains,
    missingBridges: foreignKindOf(input) ? [] : needed,
  };
}
