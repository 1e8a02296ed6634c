// `kemari backup --all`.
import { realpath } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { mkdirDurably } from '../common/durable-file.js';
import { AgentError, messageOf, quote } from '../common/error.js';
import { pathsOf, type Environment } from '../common/paths.js';
import { SerialQueue } from '../common/serial-queue.js';
import { writeAll } from '../common/write-all.js';
import { backUp } from '../disks/backup.js';
import { lockDirectory } from '../disks/backup-job/directory-lock.js';
import { runJob, type JobHost } from '../disks/backup-job/job.js';
import {
  formatJobReport,
  jobAttribute,
  parseJobReport,
  type JobReport,
} from '../disks/backup-job/job-report.js';
import { rotate, type Rotated } from '../disks/backup-job/rotate.js';
import { checkBackupStorage } from '../disks/check-storage.js';
import { readConfiguredVm, requireRoot } from '../disks/configured-vm.js';
import { runsGuestHere } from '../disks/node-states.js';
import type { Reporter } from '../disks/reporter.js';
import { clusterStatus, nodeName, queryAttributes, setPrivateAttribute } from '../pacemaker/tools.js';
import { resultOf, type VmResult } from './backup-results.js';
import { absolute } from './directory-argument.js';
import { localPrimary } from './guest/local-guest.js';
import { show, showStatus, withQuietProgress } from './progress.js';
import { parseRate } from './rate-option.js';
import { errorLine } from './report-errors.js';

export interface BackupAllArguments {
  readonly directory: string;
  readonly keep: string | undefined;
  readonly rate: readonly string[];
  readonly freeze: boolean;
  readonly json: boolean;
}

interface Settings {
  readonly directory: string;
  readonly keep_days: number;
  readonly bytes_per_s: number;
  readonly freeze: boolean;
  readonly env: Environment;
}

export async function backupAllCommand(given: BackupAllArguments, env: Environment): Promise<number> {
  const settings: Settings = {
    directory: absolute(given.directory),
    keep_days: parseKeep(given.keep),
    bytes_per_s: parseRate(given.rate),
    freeze: given.freeze,
    env,
  };
  requireRoot('backup');
  const { vms } = await clusterStatus().catch((error: unknown) => {
    const message = `failed to list the VMs: ${messageOf(error)}; start the cluster on this node`;
    throw new AgentError('unavailable', message, { cause: error });
  });
  const node = await nodeName();
  const enabled = vms.filter(({ disabled }) => !disabled).map(({ id }) => id);
  const warnings = new Map<string, string[]>();
  const outcomes = await withQuietProgress((report, signal) =>
    runJob(enabled, {
      node,
      signal,
      ...attributeAccess(settings.directory, node),
      runsHere: (resource) => runsHere(resource, env),
      backUp(resource, onStart) {
        const messages: string[] = [];
        warnings.set(resource, messages);
        return backUpVm(resource, settings, { onStart, signal }, reporterOf(resource, report, messages));
      },
      async wait(duration_ms, resources) {
        showStatus(`Waiting for ${resources.length} of ${enabled.length} VMs`);
        // Only the signal rejects.
        await sleep(duration_ms, undefined, { signal }).catch(() => undefined);
      },
    }),
  );
  const results: (VmResult & { readonly warnings: readonly string[] })[] = [];
  for (const { id } of vms) {
    const result = await resultOf(id, outcomes.get(id), { node, directory: settings.directory });
    results.push({ ...result, warnings: warnings.get(id) ?? [] });
    if (result.result === 'failed') show(errorLine(`${id}: ${result.error}`));
  }
  if (given.json) writeAll(1, `${JSON.stringify({ directory: settings.directory, vms: results })}\n`);
  return results.some(({ result }) => result === 'failed') ? 1 : 0;
}

/** @returns Infinity if the option is absent */
function parseKeep(text: string | undefined): number {
  if (text === undefined) return Infinity;
  if (/^\d{1,4}$/.test(text) && Number(text) > 0) return Number(text);
  throw new AgentError(
    'refused',
    `invalid --keep "${quote(text)}": give days as a whole number from 1 to 9999`,
  );
}

function attributeAccess(directory: string, node: string): Pick<JobHost<never>, 'readReports' | 'publish'> {
  const name = jobAttribute(directory);
  const queue = new SerialQueue();
  return {
    async readReports() {
      const reports = new Map<string, JobReport>();
      for (const [from, value] of await queryAttributes(name)) {
        const report = parseJobReport(value);
        if (report) reports.set(from, report);
      }
      return reports;
    },
    publish: (report) =>
      queue
        .run(() => setPrivateAttribute(name, node, formatJobReport(report)))
        .catch((error: unknown) => {
          show(`warning: failed to inform the backup jobs on the other nodes: ${messageOf(error)}\n`);
        }),
  };
}

/** state.json still names a primary whose engine has died. After an error, the end of the wait reports the VM. */
async function runsHere(resource: string, env: Environment): Promise<boolean> {
  try {
    const paths = pathsOf(resource, env);
    return (await runsGuestHere({ paths })) && (await localPrimary(paths)) !== undefined;
  } catch {
    return false;
  }
}

function reporterOf(resource: string, report: Reporter, warnings: string[]): Reporter {
  return {
    progress(activity, done_bytes, total_bytes) {
      report.progress(`${resource}: ${activity}`, done_bytes, total_bytes);
    },
    warn(message) {
      warnings.push(message);
      report.warn(`${resource}: ${message}`);
    },
  };
}

/** @returns undefined if another job has the lock of the VM's directory */
async function backUpVm(
  resource: string,
  { directory: root, keep_days, bytes_per_s, freeze, env }: Settings,
  { onStart, signal }: { readonly onStart: () => void; readonly signal: AbortSignal },
  report: Reporter,
): Promise<Rotated | 'no-disks' | undefined> {
  const vm = await readConfiguredVm(resource, env);
  if (vm.disks.length === 0) return 'no-disks';
  const given = join(root, resource);
  await checkBackupStorage(given);
  await mkdirDurably(given, 0o700);
  const parent = await realpath(given);
  const lock = await lockDirectory(parent);
  if (!lock) return undefined;
  onStart();
  return await rotate({
    parent,
    vm_uuid: vm.vm.uuid,
    keep_days,
    backUp: (directory, { base, sequence }) =>
      backUp(
        vm,
        { directory, bytes_per_s, freeze, incremental: base !== undefined, base, sequence, signal },
        report,
      ),
  }).finally(() => lock.close());
}
