import { expect } from 'vitest';
import { moveCommand } from '../lab/kemari/resource.js';
import { ClusterActions } from './cluster-actions.js';
import { RESOURCE, type ProtectedGuest } from './protected-guest.js';

const WAIT = { timeout_ms: 90_000 };

/** Checks that a move to `target` fails without any cluster action, and that the guest keeps running. */
export async function expectRefusedMove(
  guest: ProtectedGuest,
  primary: string,
  target: string,
): Promise<void> {
  await guest.state(target, ['empty'], WAIT.timeout_ms);
  await guest.lab.settled(WAIT.timeout_ms);
  const actions = await ClusterActions.since(guest.lab);
  const move = await guest.lab.node(primary).exec(moveCommand(RESOURCE, target), WAIT);
  expect(move.exit_code).toBe(1);
  expect(move.stderr).toContain('Unable to move resource');
  expect(await actions.list()).toEqual([]);
  expect(await guest.engine(primary)).toMatchObject({ state: 'solo', guest: 'running' });
}
