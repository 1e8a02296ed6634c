// `kemari selftest` under KVM with Intel VMX, on a host that Bochs emulates.
import { execa } from 'execa';
import { expect, test } from 'vitest';
import type { Report } from '../../../src/selftest/report.js';
import { PROJECT } from '../../lab/project.js';
import { expectPass } from '../selftest/command.js';

/** The parameters of kvm_intel that must be on. KVM turns a parameter off if the CPU lacks the feature. */
const FEATURES = ['ept', 'eptad', 'pml', 'preemption_timer', 'unrestricted_guest'];
/** Longer than the limit of run.sh, which prints the logs. */
const TIMEOUT_MS = 3_700_000;

test.concurrent.for([
  { tracker: 'pagemap-scan', options: '--tracker pagemap-scan' },
  { tracker: 'kvm-log', options: '' },
])('every check passes with $tracker', { timeout: TIMEOUT_MS }, async ({ tracker, options }) => {
  const line = `grep . /sys/module/kvm_intel/parameters/{${FEATURES.join()}} >&2; dist/kemari selftest --json ${options}`;
  const words = ['test/host-vm/intel/run.sh', 'bash', '-c', line];
  const { stdout, stderr, exitCode } = await execa('bash', words, { cwd: PROJECT, reject: false });
  console.log(`${stderr}\n${stdout}`);
  for (const feature of FEATURES) expect(stderr).toContain(`/${feature}:Y`);
  const report = JSON.parse(stdout) as Report;
  expectPass(report);
  expect(report).toMatchObject({ accel: 'kvm', tracker });
  expect(report.checks.find(({ id }) => id === 'interrupts')?.detail).toBe('TSC-deadline timer');
  expect(exitCode).toBe(0);
});
