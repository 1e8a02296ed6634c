import { appendFile, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { shutdownLimitOf, watchForcedOff } from '../../../src/cli/adopt/stop-limit.js';
import { parseXml } from '../../../src/common/xml.js';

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

test('only a power-off after the start of the watch counts', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-log-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const log = join(folder, 'vm1.log');
  const line = '{"msg":"the guest did not shut down in time; forcing power off"}\n';
  expect(await watchForcedOff(log)()).toBe(false);
  await writeFile(log, line);
  const wasForcedOff = watchForcedOff(log);
  expect(await wasForcedOff()).toBe(false);
  await appendFile(log, line);
  expect(await wasForcedOff()).toBe(true);
});
