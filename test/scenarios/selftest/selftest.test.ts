// `kemari selftest` on this machine.
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { totalmem } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { collectSelftestEvidence } from '../../../src/cli/selftest-evidence.js';
import { examineSelftest } from '../../../src/doctor/examine-selftest.js';
import { availableMemoryMib, kvmProblem } from '../../../src/host/resources.js';
import { FAULTS, type CheckId, type Fault } from '../../../src/selftest/checks.js';
import type { Report } from '../../../src/selftest/report.js';
import { waitFor } from '../../lab/wait-for.js';
import {
  checksWith,
  domainFile,
  drive,
  expectNothingLeft,
  expectPass,
  processesIn,
  selftest,
  startSelftest,
} from './command.js';

async function doctorFinding(env: Record<string, string>) {
  const evidence = await collectSelftestEvidence({ vms: [], kvm_problem: await kvmProblem() }, env);
  return evidence.map((one) => examineSelftest('n1', one));
}

test('the selftest passes, and doctor accepts the pass until QEMU changes', async () => {
  const { report, env } = await selftest();
  expectPass(report);
  const [passed] = await doctorFinding(env);
  expect(passed?.says).toContain('and this kernel passed on');
  expect(passed?.note).toBeUndefined();

  const record = join(env.KEMARI_STATE_DIR, '.selftest.json');
  await writeFile(record, (await readFile(record, 'utf8')).replace(report.qemu, '7.1.0'));
  expect(await doctorFinding(env)).toMatchObject([{ note: true, remedy: 'kemari selftest' }]);
});

test.for(['userfaultfd', 'compare'])('the tracker %s passes, but records no pass', async (tracker) => {
  const { report, env } = await selftest('--tracker', tracker);
  expectPass(report, tracker === 'compare' ? ['tracker', 'resync'] : []);
  expect(report.tracker).toBe(tracker);
  expect(await readdir(env.KEMARI_STATE_DIR)).toEqual([]);
});

test('a large UEFI domain with a TPM passes without its files, and the report omits its secrets', async () => {
  const file = await domainFile(
    'pc-q35-7.2',
    "<loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.fd</loader><nvram template='/usr/share/OVMF/OVMF_VARS_4M.fd'>/nowhere/nvram</nvram>",
    `${drive('disk', "dev='sda' bus='scsi'")}${drive('cdrom', "dev='sdb' bus='sata'")}
      <controller type='scsi' model='virtio-scsi'/><input type='tablet' bus='usb'/>
      <tpm model='tpm-crb'><backend type='emulator' version='2.0'/></tpm>
      <channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>
      <rng model='virtio'><backend model='random'>/dev/urandom</backend></rng>
      <video><model type='vga'/></video><graphics type='vnc' passwd='s3cret'/>`,
  );
  const { report, stdout } = await selftest(file);
  expectPass(report);
  expect(report).toMatchObject({ machine: 'pc-q35-7.2', cpu: expect.stringMatching(/^Nehalem/) as string });
  expect(stdout).not.toMatch(/s3cret|nowhere|vm1|52:54/);
});

test('an i440fx domain without a video adapter skips that check', async () => {
  const { report } = await selftest(await domainFile('pc-i440fx-7.2', '', ''));
  expectPass(report, ['video-memory']);
});

test("a machine type that QEMU lacks fails the start, with QEMU's message", async () => {
  const { child } = await startSelftest(await domainFile('pc-q35-99.0', '', ''));
  const { stdout, exitCode } = await child;
  expect(stdout).toMatch(/^FAIL {2}start: .+\n {6}do: /m);
  expect(stdout).toMatch(/^The selftest failed in \d+ s: 0 passed, 1 failed, 24 skipped\.$/m);
  expect(exitCode).toBe(1);
});

// The engine fails the measurement unless the guest has written the last page of its RAM.
test.for([
  { machine: 'pc-q35-7.2', memory_mib: 4200 },
  { machine: 'pc-i440fx-7.2', memory_mib: 301 },
])('--pause measures a guest of $memory_mib MiB on $machine', async ({ machine, memory_mib }, context) => {
  context.skip(((await availableMemoryMib()) ?? 0) < 2.5 * memory_mib + 2048, 'needs more memory');
  const file = await domainFile(machine, '', '', 'Nehalem', memory_mib);
  const { env, child } = await startSelftest('--json', '--pause', '--tracker', 'userfaultfd', file);
  const { stdout, stderr, exitCode } = await child;
  expect(exitCode, stderr).toBe(0);
  // Without a terminal, the first line appears after ten seconds. The load runs for at least twice that time.
  expect(stderr).toMatch(/^[a-zA-Z' ]+: \d+% \(.+ of .+\)$/m);
  const measured = (JSON.parse(stdout) as Report).scattered_writes;
  expect(measured).toMatchObject({ memory_mib, vcpus: 16, tracker: 'userfaultfd' });
  for (const figure of [measured?.pages_per_s, measured?.pause_us.p50, measured?.reply_us.p50])
    expect(figure).toBeGreaterThan(0);
  await expectNothingLeft(env.TMPDIR);
});

test('--pause refuses a guest that the host cannot hold twice, before it starts anything', async () => {
  const memory_mib = Math.ceil(totalmem() / 2 ** 21);
  const { child } = await startSelftest(
    '--pause',
    await domainFile('pc-q35-7.2', '', '', 'Nehalem', memory_mib),
  );
  expect(await child).toMatchObject({
    exitCode: 1,
    stdout: '',
    stderr: expect.stringContaining(`for a guest of ${memory_mib} MiB and its replica, but`) as string,
  });
});

const DETECTED_BY: Record<Fault, CheckId[]> = {
  'no-preload': ['preload'],
  'missed-page': ['ram', 'scrub', 'switchover'],
  'lost-interrupt': ['interrupts'],
  'early-output': ['output-commit'],
  'lost-write': ['disk'],
};

test.for(FAULTS)('the injected fault %s fails its checks and no others', async (fault) => {
  const { report, env } = await selftest('--inject', fault);
  expect(checksWith(report, 'failed')).toEqual(DETECTED_BY[fault]);
  expect(report).toMatchObject({ result: 'failed', injected: fault });
  expect(await readdir(env.KEMARI_STATE_DIR)).toEqual([]);
});

test.for([
  { name: 'Ctrl-C', signal: 'SIGINT', sign: -1 },
  { name: 'SIGTERM', signal: 'SIGTERM', sign: 1 },
])('$name leaves nothing behind while both engines run', async ({ signal, sign }) => {
  const { env, child } = await startSelftest();
  const engines = async () => (await processesIn(env.TMPDIR)).filter((line) => line.includes('--spec'));
  await waitFor('both engines', async () => (await engines()).length === 2, { timeout_ms: 120_000 });
  if (child.pid === undefined) throw new Error('kemari did not start');
  // A terminal signals the whole process group.
  process.kill(sign * child.pid, signal);
  expect(await child).toMatchObject({ exitCode: 1, stderr: 'kemari: cancelled' });
  await expectNothingLeft(env.TMPDIR);
});

test.for([
  [['--tracker', 'fast'], 'invalid --tracker "fast": use auto, '],
  [['--inject', 'fire'], 'invalid --inject "fire": use no-preload, '],
  [['--pause'], "--pause needs a VM's size"],
  [['/nowhere/vm1.xml'], '/nowhere/vm1.xml does not exist'],
] as const)('%j is refused', async ([words, message]) => {
  const { child } = await startSelftest(...words);
  expect(await child).toMatchObject({
    exitCode: 1,
    stdout: '',
    stderr: expect.stringContaining(message) as string,
  });
});
