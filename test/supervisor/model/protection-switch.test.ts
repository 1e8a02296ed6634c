import { expect, test } from 'vitest';
import { isProtectionOff, withholdsPeers } from '../../../src/supervisor/model/protection-switch.js';
import { decideAvoidance } from '../../../src/supervisor/operations/avoid-peer.js';

test.for([
  ['the default', { protect: true }, false, false],
  ['a supervisor that has not read the parameters', {}, false, false],
  ['protect=false', { protect: false }, false, true],
  ['a host with a problem', { protect: false }, true, false],
  ['a guest that is about to leave', { protect: false, replica_wanted_until: 101 }, false, false],
  ['a postponed demote', { protect: false, move_wait: 'postponed' }, false, false],
  ['an expired request for a replica', { protect: false, replica_wanted_until: 100 }, false, true],
] as const)('whether protection is off: %s', ([, model, needsReplica, expected]) => {
  expect(isProtectionOff(model, needsReplica, 100)).toBe(expected);
});

test('an engine keeps its peers while it may have a replica, and always while protection is on', () => {
  const states = ['empty', 'in-sync', 'parked', 'solo', 'syncing', 'protected', 'frozen'] as const;
  expect(states.filter((state) => !withholdsPeers(true, state))).toEqual(['syncing', 'protected', 'frozen']);
  expect(states.filter((state) => withholdsPeers(false, state))).toEqual([]);
});

test.for([
  ['now', 'protected', 0, 'avoid'],
  ['now', 'syncing', 0, undefined],
  // The engine would reconnect before the proof arrives.
  ['now', 'frozen', 0, undefined],
  ['ended', 'solo', 200, 'accept'],
  [undefined, 'solo', 200, undefined],
] as const)('off=%s, state %s, max_delay %s', ([off, state, max_delay_ms, step]) => {
  const engine = { state, avoided_peers: ['n2'] };
  expect(decideAvoidance({ max_delay_ms, delay: undefined, engine, needs_replica: false, off })).toBe(step);
});
