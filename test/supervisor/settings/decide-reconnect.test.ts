import { expect, test } from 'vitest';
import {
  PLAIN,
  reconnectHazard,
  type ReconnectEvidence,
} from '../../../src/supervisor/settings/decide-reconnect.js';

const HEALTHY: ReconnectEvidence = {
  me: 'n2',
  peer: 'n1',
  secondary: 'n2',
  credential: { value: 'SHA256:a' },
  peer_credential: 'SHA256:a',
  has_peer_address: true,
};

test.for<[string, Partial<ReconnectEvidence>]>([
  ['equal keys', {}],
  ['no encryption on either node', { credential: { value: PLAIN }, peer_credential: PLAIN }],
  ['a peer that publishes no credential', { peer_credential: undefined }],
])('a pair can connect again with %s', ([, change]) => {
  expect(reconnectHazard({ ...HEALTHY, ...change })).toBeUndefined();
});

test.for<[string, Partial<ReconnectEvidence>, string, string]>([
  ['their sync keys differ', { peer_credential: 'SHA256:b' }, 'sync-key', 'n2'],
  ['no key', { credential: { error: 'no key' }, peer_credential: undefined }, 'sync-key', 'n2'],
  ['only one of them uses transport=plain', { peer_credential: PLAIN }, 'transport-differs', 'n2'],
  ['only one of them uses transport=plain', { credential: { value: PLAIN } }, 'transport-differs', 'n2'],
  ['it has no sync address for n1', { has_peer_address: false }, 'wrong-peer', 'n1'],
  ['no answer', { port_error: 'no answer' }, 'peer-unreachable', 'n1'],
])('the hazard says "%s", and its remedy names the right node', ([why, change, code, node]) => {
  expect(reconnectHazard({ ...HEALTHY, ...change })).toEqual({
    reason: `n2 could not connect to n1 again: ${why}`,
    cause: { code, node },
  });
});
