// Runs the built `kemari selftest` with directories of its own.
import { readFile, readdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import { expect } from 'vitest';
import type { CheckId } from '../../../src/selftest/checks.js';
import type { Report } from '../../../src/selftest/report.js';
import { PROJECT } from '../../lab/project.js';
import { temporaryFolder } from '../packages/workspace.js';

const KEMARI = join(PROJECT, 'dist/kemari');
const KVM_CHECKS = ['kvm-timers', 'coalesced-io', 'vcpu-state', 'tsc', 'kvm-state'];

export async function startSelftest(...words: string[]) {
  const env = { TMPDIR: await temporaryFolder(), KEMARI_STATE_DIR: await temporaryFolder() };
  return { env, child: execa(KEMARI, ['selftest', ...words], { env, reject: false, detached: true }) };
}

/** The command lines that name a file in `folder`. Each engine's does. */
export async function processesIn(folder: string): Promise<string[]> {
  const pids = (await readdir('/proc')).filter((name) => /^\d+$/.test(name));
  const lines = await Promise.all(
    pids.map((pid) => readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '')),
  );
  return lines.filter((line) => line.includes(folder));
}

export async function expectNothingLeft(folder: string): Promise<void> {
  expect({ files: await readdir(folder), processes: await processesIn(folder) }).toEqual({
    files: [],
    processes: [],
  });
}

/** Also asserts that the exit code matches the report, and that the test has left nothing behind. */
export async function selftest(...words: string[]) {
  const { env, child } = await startSelftest('--json', ...words);
  const { stdout, stderr, exitCode } = await child;
  expect(stderr).toBe('');
  const report = JSON.parse(stdout) as Report;
  expect(exitCode).toBe(report.result === 'passed' ? 0 : 1);
  await expectNothingLeft(env.TMPDIR);
  return { report, env, stdout };
}

export function checksWith({ checks }: Report, wanted: 'failed' | 'skipped'): CheckId[] {
  return checks.filter(({ result }) => result === wanted).map(({ id }) => id);
}

/** Every check has passed, except for `skipped` and for those that need KVM on a host without it. */
export function expectPass(report: Report, skipped: readonly CheckId[] = []): void {
  expect(report.checks.filter(({ result }) => result === 'failed')).toEqual([]);
  const expected = [...skipped, ...(report.accel === 'kvm' ? [] : KVM_CHECKS)];
  expect(checksWith(report, 'skipped').sort()).toEqual(expected.sort());
  expect(report.result).toBe('passed');
  for (const figure of Object.values(report.figures)) expect(figure?.p50).toBeGreaterThan(0);
}

export const drive = (device: string, target: string) =>
  `<disk type='file' device='${device}'><driver name='qemu' type='raw'/><source file='/nowhere/${device}-${target.length}'/><target ${target}/></disk>`;

export async function domainFile(
  machine: string,
  os: string,
  devices: string,
  cpu = 'Nehalem',
  memory_mib = 512 << 10,
): Promise<string> {
  const file = join(await temporaryFolder(), 'vm1.xml');
  const xml = `<domain type='kvm'><name>vm1</name><uuid>6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f</uuid>
    <memory unit='MiB'>${memory_mib}</memory><vcpu>16</vcpu>
    <os><type arch='x86_64' machine='${machine}'>hvm</type>${os}</os>
    <features><acpi/></features><cpu mode='custom'><model>${cpu}</model></cpu>
    <devices>${drive('disk', "dev='vda' bus='virtio'")}${devices}
      <interface type='bridge'><mac address='52:54:00:6b:00:01'/><source bridge='nowhere'/><model type='e1000'/></interface>
    </devices></domain>`;
  await writeFile(file, xml);
  return file;
}
