import { test } from 'vitest';
import { verifyDemo } from '../../demo/verify.js';

test('a guest and its connection survive a power failure and a switchover on Debian 13', async () => {
  await verifyDemo('trixie', 'Pacemaker 3.');
});
