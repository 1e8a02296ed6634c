import { test } from 'vitest';
import { verifyDemo } from '../../demo/verify.js';

test('with a witness, a guest and its connection survive a power failure and a switchover', async () => {
  await verifyDemo(undefined, 'Pacemaker');
});
