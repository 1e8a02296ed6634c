import { chmod, mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { monotonic } from '../../src/common/clock.js';
import { hostHealthWarning } from '../../src/host/health-warning.js';
import { limits } from '../../src/common/limits.js';
import { readHealthIndicators, type HealthIndicators } from '../../src/host/health-indicators.js';
import { failingDisks, sharedFailingDisks } from '../../src/host/smart.js';

const soon = () => monotonic() + 10_000;

const healthy: HealthIndicators = {
  memory: [{ name: 'mc0', corrected: 3, uncorrected: 0 }],
  zones: [{ name: 'x86_pkg_temp', temperature: 61_000, critical: 100_000 }],
  machine_checks: 0,
  failing_disks: [],
  uptime_s: 3600,
};

test.each<[string, Partial<HealthIndicators>, RegExp | undefined]>([
  ['is healthy', {}, undefined],
  ['has no counters', { memory: [], zones: [] }, undefined],
  [
    'has an uncorrectable memory error',
    { memory: [{ name: 'mc1', corrected: 0, uncorrected: 1 }] },
    /^memory controller mc1 reported 1 uncorrectable errors$/,
  ],
  ['has had a machine check', { machine_checks: 2 }, /^the CPUs reported 2 machine check exceptions/],
  ['has a disk that is about to fail', { failing_disks: ['/dev/sda'] }, /^\/dev\/sda failed its SMART/],
  [
    'has 100 corrected errors in an hour',
    { memory: [{ name: 'mc0', corrected: 100, uncorrected: 0 }] },
    /reported 100 corrected errors/,
  ],
  [
    'has 100 corrected errors in half a year',
    { memory: [{ name: 'mc0', corrected: 100, uncorrected: 0 }], uptime_s: 15_000_000 },
    undefined,
  ],
  [
    'is about to power itself off',
    { zones: [{ name: 'acpitz', temperature: 96_000, critical: 100_000 }] },
    /^acpitz is at 96 °C, near the critical temperature of 100 °C$/,
  ],
])('a host that %s', (_, change, warning) => {
  const decided = hostHealthWarning({ ...healthy, ...change });
  if (warning === undefined) expect(decided).toBeUndefined();
  else expect(decided).toMatch(warning);
});

test('indicators are read from sysfs and procfs, ignoring missing or invalid values', async () => {
  const root = await mkdtemp('/tmp/kemari-signs-');
  onTestFinished(() => rm(root, { recursive: true }));
  const files = {
    'sys/devices/system/edac/mc/mc0/ce_count': '7\n',
    'sys/devices/system/edac/mc/mc0/ue_count': '0\n',
    'sys/devices/system/edac/mc/mc1/ce_count': 'many\n',
    'sys/class/thermal/thermal_zone0/temp': '45000\n',
    'sys/class/thermal/thermal_zone0/type': 'acpitz\n',
    'sys/class/thermal/thermal_zone0/trip_point_0_type': 'passive\n',
    'sys/class/thermal/thermal_zone0/trip_point_0_temp': '80000\n',
    'sys/class/thermal/thermal_zone0/trip_point_1_type': 'critical\n',
    'sys/class/thermal/thermal_zone0/trip_point_1_temp': '105000\n',
    'sys/class/thermal/thermal_zone1/temp': '50000\n',
    'proc/interrupts':
      '   CPU0 CPU1\n MCE:   1   2   Machine check exceptions\n MCP:  9  9  Machine check polls\n',
    'proc/uptime': '123.45 200.00\n',
  };
  for (const [file, content] of Object.entries(files)) {
    await mkdir(dirname(join(root, file)), { recursive: true });
    await writeFile(join(root, file), content);
  }
  expect(await readHealthIndicators([], root)).toEqual({
    memory: [{ name: 'mc0', corrected: 7, uncorrected: 0 }],
    zones: [{ name: 'acpitz', temperature: 45_000, critical: 105_000 }],
    machine_checks: 3,
    failing_disks: [],
    uptime_s: 123.45,
  });
  expect(await readHealthIndicators([], join(root, 'nowhere'))).toEqual({
    memory: [],
    zones: [],
    machine_checks: 0,
    failing_disks: [],
    uptime_s: 0,
  });
});

/** A fake smartctl with two disks. The second is failing, which also sets the exit code. */
const SMARTCTL = `#!/bin/sh
case "$*" in
*--scan*) echo '{"devices":[{"name":"/dev/sda","type":"sat"},{"name":"/dev/nvme0","type":"nvme"}]}' ;;
*sda*) echo '{"smart_status":{"passed":true}}' ;;
*) echo '{"smart_status":{"passed":false}}'; exit 8 ;;
esac
`;

/** Installs a fake smartctl first on PATH and returns its path. */
async function installSmartctl(script: string): Promise<string> {
  const folder = await mkdtemp('/tmp/kemari-smart-');
  onTestFinished(() => rm(folder, { recursive: true }));
  onTestFinished(() => {
    vi.unstubAllEnvs();
  });
  vi.stubEnv('PATH', `${folder}:/bin`);
  const tool = join(folder, 'smartctl');
  await writeFile(tool, script);
  await chmod(tool, 0o755);
  return tool;
}

test('SMART health is checked if smartctl works', async () => {
  const tool = await installSmartctl(SMARTCTL);
  expect(await failingDisks(soon())).toEqual(['/dev/nvme0']);
  await writeFile(tool, '#!/bin/sh\necho no JSON');
  expect(await failingDisks(soon())).toEqual([]);
  await rm(tool);
  expect(await failingDisks(soon())).toEqual([]);
});

/** Simulates uninterruptible I/O: the child survives signals to its parent until the script is deleted. */
const HANGS = 'while [ -e "$0" ]; do sleep 0.1; done & wait';

test('a hung disk times out and does not hide a failing one', async () => {
  const tool = await installSmartctl(SMARTCTL.replace(`echo '{"smart_status":{"passed":true}}'`, HANGS));
  expect(await failingDisks(monotonic() + 8000)).toEqual(['/dev/nvme0']);
  await writeFile(tool, `#!/bin/sh\n${HANGS}`);
  expect(await failingDisks(monotonic() + 500)).toBeUndefined();
});

test('many disks are checked a few at a time, and once for all VMs', async () => {
  const devices = Array.from({ length: 12 }, (_, number) => ({ name: `/dev/sd${number}`, type: 'sat' }));
  const tool = await installSmartctl(`#!/bin/sh
case "$*" in *--scan*) echo '${JSON.stringify({ devices })}'; exit ;; esac
printf + >>"$0.calls"; sleep 0.05; printf - >>"$0.calls"
case "$*" in *sd11) passed=false ;; *) passed=true ;; esac
echo '{"smart_status":{"passed":'$passed'}}'
`);
  for (let vm = 0; vm < 3; vm += 1)
    expect(await sharedFailingDisks(`${tool}.json`, soon())).toEqual(['/dev/sd11']);
  const calls = await readFile(`${tool}.calls`, 'utf8');
  expect(calls).toHaveLength(2 * devices.length);
  let running = 0;
  for (const sign of calls)
    expect((running += sign === '+' ? 1 : -1)).toBeLessThanOrEqual(limits.smart_concurrency);
  const old = { began_ms: monotonic() - limits.smart_valid_ms, value: [] };
  await writeFile(`${tool}.json`, JSON.stringify(old));
  expect(await sharedFailingDisks(`${tool}.json`, soon())).toEqual(['/dev/sd11']);
});
