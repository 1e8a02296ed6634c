import { expect, test } from 'vitest';
import { whyNotDisarm } from '../../../src/supervisor/witness/decide-disarm.js';
import type { Side } from '../../../src/witness/protocol.js';

const BOOT = 'kemari disarm vm1 --cold-boot';

test.each<[Side, string[], Side | null, string | undefined, string | undefined]>([
  ['secondary', [], null, undefined, undefined],
  ['secondary', [], 'primary', 'use --force', undefined],
  ['secondary', ['vda'], null, BOOT, BOOT],
  ['secondary', ['vda'], 'primary', BOOT, BOOT],
  ['secondary', ['vda'], 'secondary', undefined, undefined],
  ['primary', ['vda'], null, undefined, undefined],
  ['primary', ['vda'], 'secondary', 'start that node', 'start that node'],
])('a %s with the shared disks %j and a grant to %s', (side, shared_disks, granted, ...remedies) => {
  const refusals = [false, true].map((force) =>
    whyNotDisarm({ resource: 'vm1', own: { side, peer: 'n1' }, granted, shared_disks, force }),
  );
  expect(refusals).toEqual(remedies.map((text) => text && (expect.stringContaining(text) as string)));
});
