// Follows doctor's remedies with the real pcs.
import { expect } from 'vitest';
import { examineOperations } from '../../../src/doctor/examine-operations.js';
import { readResourceSettings } from '../../../src/pacemaker/resource-settings.js';
import { CibFile, testWithPacemaker as test } from '../../fixtures/cib-file.js';

async function problemsOf(cib: CibFile) {
  const vm = readResourceSettings(await cib.read(), 'vm1');
  expect.assert(vm);
  return examineOperations(vm, true);
}

const DEEP_WITHOUT_LEVEL = '<op id="deep" name="monitor" interval="31s" role="Promoted" timeout="30s"/>';

test.for<[string, (xml: string) => string, RegExp[]]>([
  [
    'no operations',
    (xml) => xml.replace(/<operations>\s*<op name="demote"[\s\S]*?<\/operations>/, ''),
    [
      /^the Promoted role has no monitor/,
      /^the Unpromoted role/,
      /^monitor_scripts never run/,
      /^start, stop, promote, demote:/,
    ],
  ],
  [
    'a monitor that lost its depth',
    (xml) => xml.replace('<op name="notify"', `${DEEP_WITHOUT_LEVEL}$&`),
    [/^monitor_scripts never run/, /has no on-fail/, /promote operation has no on-fail/],
  ],
])('%s', async ([, change, expected]) => {
  const cib = await CibFile.protected();
  await cib.edit(change);
  const problems = await problemsOf(cib);
  expect(problems.map(({ says }) => says)).toEqual(
    expected.map((one) => expect.stringMatching(one) as string),
  );
  for (const { remedy = '' } of problems) await cib.follow(remedy);
  expect(await problemsOf(cib)).toEqual([]);
  expect(await cib.actions()).toEqual([]);
});
