import { expect, test } from 'vitest';
import { least } from './domains.js';
import { machineOf } from './spec-of.js';

test.each([
  ['qcow2', 'qcow2'],
  ['raw', undefined],
])('a %s loader sets firmware_format to %s in the spec', (format, expected) => {
  const loader = `<loader type='pflash' readonly='yes' format='${format}'>/srv/code</loader>`;
  const machine = machineOf(least.replace('</os>', `${loader}</os>`));
  expect([machine.firmware, machine.firmware_format]).toEqual(['/srv/code', expected]);
});
