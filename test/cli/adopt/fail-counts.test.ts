import { expect, test } from 'vitest';
import { planFailCountRemoval } from '../../../src/cli/adopt/fail-counts.js';
import { describeStep } from '../../../src/cli/adopt/step.js';
import { parseXml } from '../../../src/common/xml.js';

test.each([
  ['', ["n1: attrd_updater --delete --name 'fail-count-vm1#start_0' --node n2"]],
  ['<primitive id="vm1"/>', []],
])('only the fail counts of the deleted resource are removed (%#)', (resources, steps) => {
  const cib = parseXml(`<cib>${resources}<node_state uname="n2">
    <nvpair name="fail-count-vm1#start_0"/><nvpair name="fail-count-vm10#start_0"/></node_state></cib>`);
  expect(planFailCountRemoval(cib, 'vm1', 'n1').map(describeStep)).toEqual(steps);
});
