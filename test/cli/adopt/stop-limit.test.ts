import { expect, test } from 'vitest';
import { shutdownLimitOf } from '../../../src/cli/adopt/stop-limit.js';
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
