// npm run bench -- --xen: compares the checkpoint pause with that of `xl remus`, in dom0 of the Xen host VM.
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import type { Reporter } from '../../demo/reporter.js';
import { buildXenLibrary, inXenHostVm } from '../../host-vm/xen/xen.js';
import { PROJECT } from '../../lab/project.js';
import { isWanted, type Arguments } from '../arguments.js';
import { compile } from '../load/compile.js';
import { pauseRow } from '../report/checkpoints.js';
import type { Run } from '../run.js';
import { BenchmarkRunner } from '../runner.js';
import { PROGRAMS, type Testbed } from '../testbed/testbed.js';
import { kemariPauses } from './kemari.js';
import { remusPauses } from './remus.js';

export const XEN = [
  { name: 'xen-pause', kind: 'nopv', label: 'nopv', field: 'xen_pause_ratio' },
  { name: 'xen-pv-pause', kind: 'pv', label: 'PV drivers', field: 'xen_pv_pause_ratio' },
] as const;

export async function measureXen(testbed: Testbed, wanted: Arguments, reporter: Reporter): Promise<Run> {
  const runner = new BenchmarkRunner(reporter);
  const { rounds, xen_checkpoints } = wanted.settings;
  reporter.say('Xen runs in an emulated host, so only the ratios are meaningful');
  for (const { name, kind, label, field } of XEN.filter(({ name }) => isWanted(wanted, name))) {
    await runner.make({ name, title: `checkpoint pause, ${label}` }, async (results, progress) => {
      // The host VM has one CPU, so only one guest exists at a time.
      progress('xl remus');
      const remus = await remusPauses(testbed.run, kind, rounds, xen_checkpoints);
      results.record(`${label}: pause of xl remus`, 'ms', remus);
      progress('Kemari');
      const kemari = await kemariPauses(testbed, kind, rounds, xen_checkpoints);
      const medians = kemari.map(({ whole }) => whole.p50_ms);
      results.pauses.push(pauseRow(label, kemari));
      results.record(`${label}: pause of Kemari`, 'ms', medians);
      const ratios = medians.map((ms, round) => ms / (remus[round] ?? NaN));
      results.figure(field, results.record(`${label}: pause ratio`, '× xl remus', ratios).median);
    });
  }
  const { results, failures } = runner;
  results.accel = 'xen';
  return { results, failures };
}

/** Runs the bundled benchmark `script` in dom0 and returns its exit code. Compiling there would take minutes. */
export async function rerunInDom0(script: string, args: readonly string[]): Promise<number> {
  const folder = join(PROJECT, 'cache/bench/programs');
  await mkdir(folder, { recursive: true });
  await Promise.all([
    ...PROGRAMS.map((name) => compile(name, folder)),
    compile('remus-pause', folder, ['-shared', '-fPIC']),
  ]);
  const [file = '', ...rest] = inXenHostVm(['node', script, ...args], ['--slowdown', '2']);
  const env = { KEMARI_BENCH_PROGRAMS: folder, KEMARI_XEN_LIBRARY: await buildXenLibrary() };
  const { exitCode } = await execa(file, rest, { env, stdio: 'inherit', reject: false });
  return exitCode ?? 1;
}
