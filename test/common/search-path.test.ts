import { expect, test } from 'vitest';
import { searchPath } from '../../src/common/search-path.js';

const SYSTEM = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';

test.for([
  [undefined, SYSTEM],
  ['', SYSTEM],
  [SYSTEM, SYSTEM],
  ['/opt/bin:/usr/bin:/bin', '/opt/bin:/usr/bin:/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/sbin'],
])('the PATH %j gets the system directories after its own', ([PATH, expected]) => {
  expect(searchPath({ PATH })).toBe(expected);
});
