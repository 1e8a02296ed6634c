import { appendFile, mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { shutdownLimitOf, watchForcedOff } from '../../../src/cli/adopt/stop-limit.js';
import { parseXml } from '../../../src/common/xml.js';
import { recordGuestEnd } from '../../../src/state/guest-end.js';

const limitOf = (settings: string) =>
  shutdownLimitOf(
    parseXml(`<cib><primitive id="vm1" provider="kemari" type="vm">${settings}</primitive></cib>`),
    'vm1',
  );
const stop = (timeout: string) => `<operations><op name="stop" timeout="${timeout}"/></operations>`;

test('the limit of the shutdown follows the stop timeout and force_stop', () => {
  expect(limitOf(stop('120s'))).toBeLessThan(120);
  expect(limitOf(stop('10min')) - limitOf(stop('120s'))).toBe(480);
  const forced = '<instance_attributes><nvpair name="force_stop" value="true"/></instance_attributes>';
  expect(limitOf(stop('120s') + forced)).toBe(0);
});

async function createPaths(): Promise<{ readonly run_dir: string; readonly log: string }> {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-log-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  await mkdir(join(folder, 'run'));
  return { run_dir: join(folder, 'run'), log: join(folder, 'vm1.log') };
}

test.each([
  ['forced-off', true],
  ['shut-down', false],
] as const)('the record %s outlasts the run directory, and needs no log', async (end, expected) => {
  const paths = await createPaths();
  const wasForcedOff = watchForcedOff(paths);
  await recordGuestEnd(paths, end);
  await rm(paths.run_dir, { recursive: true });
  expect(await wasForcedOff()).toBe(expected);
  expect(await watchForcedOff(paths)()).toBe(false);
});

test('the log of release 0.8.0 counts from the start of the watch', async () => {
  const paths = await createPaths();
  const line = '{"msg":"the guest did not shut down in time; forcing power off"}\n';
  await writeFile(paths.log, line);
  expect(await watchForcedOff(paths)()).toBe(false);
  const wasForcedOff = watchForcedOff(paths);
  await appendFile(paths.log, line);
  expect(await wasForcedOff()).toBe(true);
});
