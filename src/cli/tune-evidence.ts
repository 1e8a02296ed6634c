// Reads what `kemari tune` and the gap finding of `kemari doctor` need.
import { access, open } from 'node:fs/promises';
import { availableParallelism } from 'node:os';
import { attributeName } from '../common/node-attributes.js';
import { bounded } from '../common/bounded.js';
import { messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import { descendants, type Element } from '../common/xml.js';
import { diskWaitOf, type DiskWait } from '../config/disk-wait.js';
import { readVm } from '../config/read-config.js';
import { readSettings, type VmSettings } from '../doctor/settings.js';
import { isActionLimitPending } from '../pacemaker/action-limit.js';
import { nodeNamesById } from '../pacemaker/cib.js';
import { parseCmap } from '../pacemaker/corosync-links.js';
import { fencingWaitsOf } from '../pacemaker/early-promotion.js';
import { promoteHazardsOf } from '../pacemaker/failed-promote.js';
import { readParameters } from '../pacemaker/parameters.js';
import { quorumVotes } from '../pacemaker/quorum-votes.js';
import { pairsOf } from '../pacemaker/resources.js';
import { readRunningSbd } from '../pacemaker/sbd/node.js';
import { corosyncMap, fencingHistory, queryAttributes } from '../pacemaker/tools.js';
import { parseWitnessReport } from '../state/witness-attribute.js';
import {
  disklessTimersOf,
  type GapEvidence,
  type TuneEvidence,
  type VmEvidence,
  type WitnessSearch,
} from '../tune/evidence.js';
import { fenceTimeOf } from '../tune/fence-time.js';
import { hasWitness } from '../tune/missing-tuning.js';
import { WitnessClient } from '../witness/client.js';
import { findWitnessHosts, votersOf, type Voter } from '../witness/hosts.js';
import { readWitnessKey, witnessKeyPath } from '../witness/key.js';

const PACEMAKER_LOG = '/var/log/pacemaker/pacemaker.log';

/** @throws AgentError if Corosync does not answer */
export async function collectGapEvidence(cib: Element): Promise<GapEvidence> {
  const settings = readSettings(cib);
  const [cmap, history, log, vms, sbd] = await Promise.all([
    corosyncMap().then(parseCmap),
    fencingHistory().catch(() => undefined),
    readPacemakerLog(),
    Promise.all(settings.vms.map((vm) => inspectVm(cib, vm))),
    process.geteuid?.() === 0 ? readRunningSbd() : undefined,
  ]);
  const properties = new Map(descendants(cib, 'crm_config').flatMap((section) => [...pairsOf(section)]));
  const wait_ms = disklessTimersOf({ sbd, cmap, settings })?.wait_ms;
  return { settings, properties, cmap, vms, sbd, fence_time: fenceTimeOf(history, log, settings, wait_ms) };
}

/** @throws AgentError if Corosync does not answer */
export async function collectTuneEvidence(cib: Element): Promise<TuneEvidence> {
  const [evidence, votes] = await Promise.all([collectGapEvidence(cib), quorumVotes()]);
  const voters = votersOf(evidence.cmap, nodeNamesById(cib));
  const client = new WitnessClient();
  const searches = evidence.settings.vms.map(
    async (vm) => [vm.id, await searchWitnesses(client, voters, vm)] as const,
  );
  const agents = ['primitive', 'template']
    .flatMap((type) => descendants(cib, type))
    .map(({ attributes }) => attributes.get('type'));
  return {
    ...{ ...evidence, votes, cores: availableParallelism() },
    is_limit_pending: isActionLimitPending(await readPacemakerLog()),
    searches: new Map(await Promise.all(searches)),
    uses_sbd:
      evidence.sbd !== undefined ||
      evidence.settings.has_watchdog ||
      agents.some((agent) => agent === 'fence_sbd' || agent === 'external/sbd'),
    uses_dlm: agents.includes('controld') || (await runsDlm()),
  };
}

/** dlm_controld creates this directory. It may run outside Pacemaker. */
async function runsDlm(): Promise<boolean> {
  return await access('/sys/kernel/config/dlm/cluster').then(
    () => true,
    () => false,
  );
}

/** The end of the log. Empty if Pacemaker writes none, or if this user may not read it. */
export function readPacemakerLog(): Promise<string> {
  return readEnd(PACEMAKER_LOG).catch(() => '');
}

async function readEnd(path: string): Promise<string> {
  const file = await open(path);
  try {
    const { size } = await file.stat();
    const buffer = Buffer.alloc(Math.min(size, limits.pacemaker_log_bytes));
    await file.read(buffer, 0, buffer.length, size - buffer.length);
    return buffer.toString('latin1');
  } finally {
    await file.close();
  }
}

async function inspectVm(cib: Element, vm: VmSettings): Promise<VmEvidence> {
  const has_witness = hasWitness(vm);
  const values = has_witness ? [...(await queryAttributes(attributeName('witness', vm.id))).values()] : [];
  const reports = values.flatMap((text) => parseWitnessReport(text) ?? []);
  return {
    ...{ id: vm.id, has_witness, waits: fencingWaitsOf(cib, vm.resource) },
    promote_hazards: promoteHazardsOf(cib, vm.resource),
    issuer: reports.find(({ armed }) => armed)?.host ?? undefined,
    unarmed_reason: reports.some(({ armed }) => armed)
      ? undefined
      : (reports.find(({ reason }) => reason !== null)?.reason ?? undefined),
    // Storage that hangs must not block the command.
    ...(await bounded(`reading the domain of ${vm.id}`, readDiskWait(vm), limits.cluster_tool_ms).catch(
      (error: unknown) => ({ disk_wait: `its disks are unknown (${messageOf(error)})` }),
    )),
  };
}

async function readDiskWait({ environment }: VmSettings): Promise<DiskWait> {
  const values = readParameters(environment);
  return await diskWaitOf(
    await readVm(values.config, { qemu_commandline: values.allow_qemu_commandline }),
    values,
  );
}

/** Finds the voters that answer as a witness, and compares the VM's parameter `witness` with the quorum device. Never throws. */
export async function searchWitnesses(
  client: Pick<WitnessClient, 'ping'>,
  voters: readonly Voter[],
  vm: Pick<VmSettings, 'environment'>,
): Promise<WitnessSearch> {
  try {
    const values = readParameters(vm.environment);
    const key = await readWitnessKey(witnessKeyPath(values.key));
    const entries = voters.map(({ name }) => ({ address: name, port: undefined }));
    const { hosts } = await findWitnessHosts(entries, voters);
    const answers = await Promise.all(hosts.map((host) => client.ping(host, key)));
    const named = (await findWitnessHosts(values.witness, voters)).hosts.map(({ name }) => name);
    // A device whose name does not resolve now is missing from both lists.
    const device = hosts.find(({ name }) => voters.some((one) => one.name === name && !one.is_node));
    return {
      answering: hosts.filter((_, index) => answers[index]).map(({ name }) => name),
      lacks_device: device !== undefined && !named.includes(device.name),
    };
  } catch (error) {
    return { key_error: messageOf(error), answering: [] };
  }
}
