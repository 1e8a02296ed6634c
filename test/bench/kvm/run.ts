// Runs the KVM benchmarks on this machine's KVM, or repeats the command in the host VM.
import { copyFile, mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import { inHostVm, isInHostVm } from '../../host-vm/host-vm.js';
import { PROJECT } from '../../lab/project.js';
import type { Reporter } from '../../demo/reporter.js';
import { isWanted, type Arguments } from '../arguments.js';
import { compile } from '../load/compile.js';
import type { Run } from '../run.js';
import { BenchmarkRunner } from '../runner.js';
import { PROGRAMS, type Testbed } from '../testbed/testbed.js';
import { KVM } from './measure.js';

/** The largest guest and its replica need 4 GiB, and five guests boot one after the other. */
const HOST_VM_OPTIONS = ['--memory', '6144', '--timeout', '14400'];

export async function measureKvm(testbed: Testbed, wanted: Arguments, reporter: Reporter): Promise<Run> {
  const runner = new BenchmarkRunner(reporter);
  if (isInHostVm())
    reporter.say('KVM runs nested in an emulated host, so only counts and ratios are meaningful');
  for (const measure of KVM.filter(({ name }) => isWanted(wanted, name)))
    await runner.make(measure, (results) => measure.run(testbed, wanted.settings, results));
  const { results, failures } = runner;
  return { results, failures };
}

/**
 * Runs the bundled benchmark `script` in the host VM and returns its exit code. The VM has no compiler and no Node.js,
 * so it reads the load generators and the runtime from the checkout.
 */
export async function rerunInHostVm(script: string, args: readonly string[]): Promise<number> {
  const folder = join(PROJECT, 'cache/bench/programs');
  const node = join(folder, 'node');
  await mkdir(folder, { recursive: true });
  await Promise.all([copyFile(process.execPath, node), ...PROGRAMS.map((name) => compile(name, folder))]);
  const [file = '', ...rest] = inHostVm([node, script, ...args], HOST_VM_OPTIONS);
  const env = { KEMARI_BENCH_PROGRAMS: folder };
  const { exitCode } = await execa(file, rest, { env, stdio: 'inherit', reject: false });
  return exitCode ?? 1;
}
