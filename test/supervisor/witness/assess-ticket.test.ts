import { expect, test } from 'vitest';
import type { PairEngine } from '../../../src/fencing/arming.js';
import type { Arming } from '../../../src/state/arming-record.js';
import {
  refusalOf,
  ticketTrouble,
  type TicketEvidence,
} from '../../../src/supervisor/witness/assess-ticket.js';
import { witnessKeyOf } from '../../../src/witness/key.js';
import type { TicketView } from '../../../src/witness/protocol.js';

const endpoint = { address: '10.0.0.3', port: 7899 };
const own = { side: 'secondary', stage: 'armed', host: 'n3', peer: 'n1', endpoint, secret: 'aa' } as Arming;
const settings = {
  key: witnessKeyOf(Buffer.from('aa', 'hex')),
  hosts: [{ name: 'n3', votes: 1, ...endpoint }],
  unusable: [],
  voters: [],
  needs_tie_break: false,
  needs_device_vote: false,
};
const engine = (silence_ms: number) =>
  ({ state: 'in-sync', peer: { connected: true, node: 'n1', silence_ms } }) as PairEngine;
const heartbeat = (view: Partial<TicketView> = {}, trouble?: 'silent' | 'forgotten') => ({
  view: { id: 'a', granted: null, peer_silent_ms: 0, peer_armed: true, ...view },
  trouble,
});

test.each<[string, Partial<TicketEvidence>, boolean]>([
  ['all is well', {}, false],
  ['the peer has failed', { heartbeat: heartbeat({ peer_silent_ms: 9000 }), engine: engine(9000) }, false],
  [
    'it has the grant, and the peer has failed',
    { heartbeat: heartbeat({ granted: 'secondary' }), engine: engine(9000) },
    false,
  ],
  ['a restarted supervisor has not read the settings', { settings: undefined }, false],
  ['only the witness has lost the peer', { heartbeat: heartbeat({ peer_silent_ms: 9000 }) }, true],
  ['it has the grant, but the link works again', { heartbeat: heartbeat({ granted: 'secondary' }) }, true],
  ['the peer has the grant', { heartbeat: heartbeat({ granted: 'primary' }), engine: engine(9000) }, true],
  ['the witness is silent', { heartbeat: heartbeat({}, 'silent') }, true],
  ['the parameter is removed', { settings: null }, true],
  ['the witness is no longer listed', { settings: { ...settings, hosts: [] } }, true],
  ['the key is replaced', { settings: { ...settings, key: witnessKeyOf(Buffer.from('bb', 'hex')) } }, true],
])('whether a node gives its ticket up if %s', (_, change, expected) => {
  expect(
    ticketTrouble({ own, heartbeat: heartbeat(), settings, engine: engine(0), ...change }) !== undefined,
  ).toBe(expected);
});

test('a refusal offers the witness as a remedy only if it may still know the ticket', () => {
  expect(refusalOf(own, heartbeat(), 'vm1')).toBeUndefined();
  expect(refusalOf(own, heartbeat({ granted: 'secondary' }, 'silent'), 'vm1')).toBeUndefined();
  expect(refusalOf(own, heartbeat({}, 'silent'), 'vm1')).toContain(
    'start n1, reconnect the witness if it still runs',
  );
  expect(refusalOf(own, heartbeat({}, 'forgotten'), 'vm1')).toContain('start n1, or see kemari disarm vm1');
  expect(refusalOf(own, heartbeat({ granted: 'primary' }), 'vm1')).toBe(
    'the witness has granted the guest to n1: start n1',
  );
});
