import { addressesOf } from '../config/sync-addresses.js';
import { runningInstanceReport } from '../actions/sync-reports.js';
import { writeAll } from '../common/write-all.js';
import { examine } from '../doctor/examine.js';
import type { DoctorEvidence, Finding } from '../doctor/finding.js';
import { readCorosync } from '../doctor/corosync.js';
import { readSettings, type VmSettings } from '../doctor/settings.js';
import { readParameters } from '../pacemaker/parameters.js';
import { cib, clusterStatus, corosyncMap, fencersOf, fencingRecords } from '../pacemaker/tools.js';

/**
 * `kemari doctor`: checks the cluster for settings that prevent or delay a failover.
 * @returns 0 if all checks pass, otherwise 1
 * @throws AgentError if the cluster does not answer
 */
export async function doctor({ json }: { readonly json: boolean }): Promise<number> {
  const findings = examine(await collectEvidence());
  writeAll(1, json ? `${JSON.stringify(findings)}\n` : `${findings.map(describe).join('\n')}\n`);
  return findings.every(({ verdict }) => verdict === 'good') ? 0 : 1;
}

async function collectEvidence(): Promise<DoctorEvidence> {
  const settings = readSettings(await cib());
  const [status, corosync, records, fencers, sync] = await Promise.all([
    clusterStatus(),
    corosyncMap().then(readCorosync, () => undefined),
    fencingRecords(),
    Promise.all(settings.nodes.map(async (node) => [node, await fencersOf(node)] as const)),
    Promise.all(settings.vms.map(syncAddressesOf)),
  ]);
  return {
    settings,
    status,
    corosync,
    records,
    fencers: new Map(fencers),
    sync: new Set(sync.flatMap(({ addresses }) => addresses)),
    default_links: new Map(sync.flatMap(({ id, link }) => (link === undefined ? [] : [[id, link]]))),
  };
}

/** Ignores invalid addresses: the start action reports them. */
async function syncAddressesOf({ id, environment }: VmSettings) {
  try {
    const running = await runningInstanceReport(id);
    const { addresses, corosync_link } = await addressesOf(readParameters(environment), running?.link);
    return { id, addresses: [...addresses.values()].map(({ address }) => address), link: corosync_link };
  } catch {
    return { id, addresses: [], link: undefined };
  }
}

const MARK = { good: 'ok  ', weak: 'WEAK', bad: 'BAD ' } as const;

function describe({ about, verdict, says, remedy }: Finding): string {
  const line = `${MARK[verdict]}  ${about}: ${says}`;
  return remedy === undefined ? line : `${line}\n      do: ${remedy}`;
}
