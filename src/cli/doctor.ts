import { availableParallelism } from 'node:os';
import { memoize } from '../common/memoize.js';
import { attributeName } from '../common/node-attributes.js';
import { logRoot, type Environment } from '../common/paths.js';
import { printable } from '../common/printable.js';
import { writeAll } from '../common/write-all.js';
import type { Element } from '../common/xml.js';
import { examineClocks, type ClockEvidence } from '../doctor/examine-clocks.js';
import { examineBlocks, examineFirewall, examineSyncPort } from '../doctor/examine-firewall.js';
import { examineHost, type HostEvidence } from '../doctor/examine-host.js';
import { examineLibvirtGuests } from '../doctor/examine-libvirt-guests.js';
import { examineLogs } from '../doctor/examine-logs.js';
import { examineTimeoutsForSize } from '../doctor/examine-operations.js';
import { examineSbd } from '../doctor/examine-sbd.js';
import { examineSelftest } from '../doctor/examine-selftest.js';
import { examineThrottle } from '../doctor/examine-throttle.js';
import { examineXen } from '../doctor/examine-xen.js';
import { examine } from '../doctor/examine.js';
import type { DoctorEvidence, Finding } from '../doctor/finding.js';
import { readCorosync } from '../doctor/corosync.js';
import { readSettings } from '../doctor/settings.js';
import { readFirewallFiles } from '../host/firewall.js';
import { readGuestsService } from '../host/libvirt-guests.js';
import { freeBytes } from '../host/resources.js';
import { explainAbsence } from '../monitoring/explain-absence.js';
import { readOverview } from '../monitoring/overview.js';
import { readAttributeHazards } from '../monitoring/read-hazards.js';
import { isActionLimitPending } from '../pacemaker/action-limit.js';
import { parseCmap } from '../pacemaker/corosync-links.js';
import { quorumVotes } from '../pacemaker/quorum-votes.js';
import { readConfiguredSbd, readRunningSbd } from '../pacemaker/sbd/node.js';
import {
  cib,
  cibNodes,
  clusterStatus,
  corosyncMap,
  fencersOf,
  fencingRecords,
  queryAttributes,
} from '../pacemaker/tools.js';
import { examineGap } from '../tune/describe.js';
import { examineTuning } from '../tune/examine-tuning.js';
import { examineDuplicates } from './examine-duplicates.js';
import { collectHostEvidence, syncAddressesOf } from './host-evidence.js';
import { testSyncPorts } from './port-evidence.js';
import { collectSelftestEvidence } from './selftest-evidence.js';
import { collectGapEvidence, readPacemakerLog } from './tune-evidence.js';
import { collectXenEvidence } from './xen-evidence.js';

/**
 * `kemari doctor`: checks the cluster and this host for settings that prevent or delay a failover.
 * @returns 0 if all checks pass, otherwise 1
 * @throws AgentError if the cluster does not answer
 */
export async function doctor({ json }: { readonly json: boolean }, env: Environment): Promise<number> {
  const configuration = await cib();
  const { cluster, host, clocks } = await collectEvidence(configuration, env);
  const findings = [
    ...examine(cluster),
    ...examineClocks(clocks),
    ...examineThrottle(
      cluster.settings,
      availableParallelism(),
      isActionLimitPending(await readPacemakerLog()),
    ),
    ...(host ? await examineLocally(configuration, cluster, host, env) : [NOT_ROOT]),
  ];
  writeAll(1, json ? `${JSON.stringify(findings)}\n` : `${findings.map(describe).join('\n')}\n`);
  return findings.every(({ verdict }) => verdict === 'good') ? 0 : 1;
}

/** Another user would take every file that only root may read for a fault. */
const NOT_ROOT: Finding = {
  about: 'host',
  verdict: 'weak',
  says: 'this host was not checked, because only root may read its files and its instances',
  remedy: 'run kemari doctor as root',
};

/** The checks that read this host's files. */
async function examineLocally(
  configuration: Element,
  cluster: DoctorEvidence,
  host: HostEvidence,
  env: Environment,
): Promise<Finding[]> {
  // Without Corosync's timers, the finding about quorum reports the error.
  const gap = await collectGapEvidence(configuration).then(
    (evidence) => [...examineGap(evidence), ...examineTuning(evidence)],
    () => [],
  );
  const timeouts = cluster.settings.vms.flatMap(({ id, resource }) => {
    const memory_mib = host.vms.find((vm) => vm.id === id)?.memory_mib ?? 0;
    return examineTimeoutsForSize(resource, memory_mib).map((one) => ({ about: `resource ${id}`, ...one }));
  });
  const xen = await collectXenEvidence(
    host.node,
    host.vms.flatMap((vm) => vm.xen ?? []),
  );
  const ports = await Promise.all(cluster.settings.vms.map(({ id }) => testSyncPorts(id, host.node)));
  const findings = [
    ...examineSbd({
      node: host.node,
      settings: cluster.settings,
      cmap: await corosyncMap().then(parseCmap, () => undefined),
      running: await readRunningSbd(),
      configured: await readConfiguredSbd(),
    }),
    ...gap,
    ...examineHost(host),
    ...ports.flat().map((one) => examineSyncPort(host.node, one)),
    ...examineBlocks(
      host.node,
      host.vms.flatMap((vm) => vm.firewall_blocks ?? []),
    ),
    ...(await examineDuplicates(configuration)),
    ...(await collectSelftestEvidence(host, env)).map((one) => examineSelftest(host.node, one)),
    ...examineXen(xen),
    ...timeouts,
  ];
  const log_dir = logRoot(env);
  findings.push(...examineLogs(host.node, { log_dir, free_bytes: await freeBytes(log_dir) }));
  findings.push(...examineFirewall(host.node, await readFirewallFiles()));
  findings.push(...examineLibvirtGuests(host.node, await readGuestsService()));
  return findings;
}

async function collectEvidence(
  configuration: Element,
  env: Environment,
): Promise<{ cluster: DoctorEvidence; host: HostEvidence | undefined; clocks: ClockEvidence[] }> {
  const settings = readSettings(configuration);
  const readNodes = memoize(cibNodes);
  const [status, corosync, votes, records, fencers, sync] = await Promise.all([
    clusterStatus(),
    corosyncMap().then(readCorosync, () => undefined),
    quorumVotes(),
    fencingRecords(),
    Promise.all(settings.nodes.map(async (node) => [node, await fencersOf(node)] as const)),
    Promise.all(settings.vms.map((vm) => syncAddressesOf(vm, readNodes))),
  ]);
  const overview = await explainAbsence(await readOverview(env, undefined, status));
  const rules = await readAttributeHazards(
    configuration,
    overview.vms.map(({ resource }) => resource),
  );
  const cluster: DoctorEvidence = {
    settings,
    status,
    corosync,
    votes,
    records,
    fencers: new Map(fencers),
    sync: new Set(sync.flatMap(({ addresses }) => [...addresses.values()])),
    default_links: new Map(sync.flatMap(({ vm, link }) => (link === undefined ? [] : [[vm.id, link]]))),
    host_hazards: new Map(
      overview.vms.map(({ resource, host_hazards }) => [
        resource,
        [...host_hazards, ...(rules.get(resource) ?? [])],
      ]),
    ),
    protection: new Map(overview.vms.map(({ resource, protection }) => [resource, protection])),
  };
  const clocks = await Promise.all(
    overview.vms.map(async ({ resource, protection }) => ({
      ...protection,
      offsets: await queryAttributes(attributeName('clock', resource)),
    })),
  );
  const host = process.geteuid?.() === 0 ? await collectHostEvidence(sync, overview) : undefined;
  return { cluster, clocks, host };
}

const MARK = { good: 'ok  ', weak: 'WEAK', bad: 'BAD ' } as const;

function describe({ about, verdict, note, says, remedy }: Finding): string {
  const line = printable(`${note ? 'note' : MARK[verdict]}  ${about}: ${says}`);
  return remedy === undefined ? line : `${line}\n      do: ${remedy}`;
}
