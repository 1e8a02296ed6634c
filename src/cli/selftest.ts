import { cpus } from 'node:os';
import { monotonic, wallClock } from '../common/clock.js';
import { AgentError, messageOf, quote } from '../common/error.js';
import type { Environment } from '../common/paths.js';
import { version } from '../common/version.js';
import { writeAll } from '../common/write-all.js';
import { qemuOf } from '../config/engine-spec.js';
import { machineSpec } from '../config/machine-spec.js';
import { readVm } from '../config/read-config.js';
import { FAULTS } from '../selftest/checks.js';
import { defaultVm } from '../selftest/machine.js';
import { checkMemoryFor, measurePause } from '../selftest/measure-pause.js';
import { currentVersions, readPasses, recordPass } from '../selftest/record.js';
import { describeReport, reportOf, requireKvm, type Report } from '../selftest/report.js';
import { runSelftest } from '../selftest/run.js';
import { withProgress } from './progress.js';

export interface SelftestArguments {
  readonly file: string | undefined;
  readonly tracker: string | undefined;
  readonly inject: string | undefined;
  readonly pause: boolean;
  readonly json: boolean;
}

function oneOf<T extends string>(
  option: string,
  given: string | undefined,
  values: readonly T[],
): T | undefined {
  const value = values.find((one) => one === given);
  if (given === undefined || value !== undefined) return value;
  throw new AgentError('unknown-command', `invalid --${option} "${quote(given)}": use ${values.join(', ')}`);
}

/**
 * `kemari selftest`: tests this host, and records a pass for `kemari doctor`.
 * @returns 0 if no check has failed, otherwise 1
 * @throws AgentError if the test cannot run
 */
export async function selftest(given: SelftestArguments, env: Environment): Promise<number> {
  const started = monotonic();
  const tracker = oneOf('tracker', given.tracker, machineSpec.entries.tracker.options) ?? 'auto';
  const fault = oneOf('inject', given.inject, FAULTS);
  if (given.pause && given.file === undefined)
    throw new AgentError('unknown-command', "--pause needs a VM's size: give its domain XML as FILE");
  if (process.geteuid?.() !== 0)
    throw new AgentError('not-permitted', 'the selftest creates a network namespace: run it as root');
  // The resource's parameter decides whether a VM may use <qemu:commandline>.
  const domain = await (given.file === undefined
    ? defaultVm()
    : readVm(given.file, { qemu_commandline: true }));
  if (domain.xen)
    throw new AgentError('bad-config', 'the selftest cannot run a Xen domain: test a failover instead');
  if (given.pause) await checkMemoryFor(domain);
  const emulator = qemuOf(domain);
  const versions = await currentVersions(emulator);
  const duration = given.pause ? 'a few minutes' : 'up to a minute';
  if (!given.json) writeAll(1, `Testing this host with a guest of its own. This takes ${duration}.\n\n`);
  const job = { domain, tracker, fault };
  const seconds = (): number => Math.round((monotonic() - started) / 1000);
  const results = await withProgress((_, signal) => runSelftest(job, env, signal));
  const subject = {
    ...{ kemari: version, host_cpu: cpus()[0]?.model ?? 'unknown', emulator, ...versions },
    ...{ machine: domain.machine, cpu: domain.cpu, injected: fault ?? null },
  };
  const hadKvm = (await readPasses(env)).some((pass) => pass.emulator === emulator && pass.accel === 'kvm');
  let report: Report = reportOf(
    subject,
    hadKvm && domain.accel !== 'tcg' ? requireKvm(results) : results,
    seconds(),
  );
  // A pass with another tracker says nothing about the one that the VMs use by default.
  if (report.result === 'passed' && report.accel !== undefined && tracker === 'auto' && !fault) {
    const pass = {
      emulator,
      accel: report.accel,
      ...versions,
      passed_at: new Date(wallClock()).toISOString(),
    };
    await recordPass(pass, env).catch((error: unknown) => {
      writeAll(2, `warning: failed to record the pass for kemari doctor: ${messageOf(error)}\n`);
    });
  }
  if (given.pause && report.result === 'passed') {
    const scattered_writes = await withProgress((reporter, signal) =>
      measurePause(job, env, reporter, signal),
    );
    report = { ...report, seconds: seconds(), scattered_writes };
  }
  writeAll(1, given.json ? `${JSON.stringify(report)}\n` : describeReport(report));
  return report.result === 'passed' ? 0 : 1;
}
