// The hazards that need no scheduler. See scenarios/admin/hazards.test.ts for the others.
import { expect, test } from 'vitest';
import { parseXml } from '../../src/common/xml.js';
import { formatConstraint } from '../../src/pacemaker/fencing-constraint.js';
import { hazardsOf, type Hazard } from '../../src/pacemaker/hazards.js';
import { readResourceSettings } from '../../src/pacemaker/resource-settings.js';

function hazardsWith(constraints: string): Hazard[] {
  const cib = parseXml(`<cib><configuration><resources><clone id="vm1-clone">
    <primitive id="vm1" class="ocf" provider="kemari" type="vm"/>
    </clone></resources><constraints>${constraints}</constraints></configuration></cib>`);
  const vm = readResourceSettings(cib, 'vm1');
  expect.assert(vm);
  return hazardsOf(cib, vm);
}

test('a valid or absent fencing constraint is no hazard', () => {
  const claim = { owner: 'n1', generation: 2, engine_id: '0d6c2a54-88c3-4a5e-9e5a-3d1f0c2b7a11' };
  expect(hazardsWith(formatConstraint('vm1', 'vm1-clone', claim))).toEqual([]);
  expect(hazardsWith('')).toEqual([]);
});

test('a malformed fencing constraint is a hazard', () => {
  const edited = '<rsc_location id="kemari-claim-vm1" rsc="vm1-clone" node="n1" score="-1"/>';
  expect(hazardsWith(edited)).toEqual([
    {
      reason: expect.stringContaining('kemari-claim-vm1 is malformed') as string,
      next_step: expect.stringContaining('"Bad fencing constraint"') as string,
    },
  ]);
});
