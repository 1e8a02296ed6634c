import fc from 'fast-check';
import { expect, test } from 'vitest';
import { Ledger } from '../../src/witness/ledger.js';
import { witnessLimits } from '../../src/witness/limits.js';
import type { Claim, Side } from '../../src/witness/protocol.js';

const { silence_ms, tickets, ticket_idle_ms } = witnessLimits;

/** A ledger with one ticket, which was opened at time 0. */
function opened() {
  const grants: Side[] = [];
  const ledger = new Ledger((_resource, { side }) => grants.push(side));
  const ticket = ledger.open('vm1', 0)?.id ?? '';
  let next = 0;
  const beat = (now: number, side: Side, claim?: Claim, sequence = next++) =>
    ledger.beat({ v: 1, nonce: '', kind: 'beat', ticket, side, sequence, armed: true, claim }, now);
  return { ledger, ticket, grants, beat };
}

// Each word is the time of a heartbeat and its side. "!" adds an early claim, and "+" a claim with proof.
test.each([
  ['silence alone grants nothing', '400p 800p 1200p', null],
  ['an early claim is refused before the silence is complete', '0s 400p 799p!', null],
  ['an early claim is granted after the silence', '0s 400p 800p!', 'primary'],
  ['the secondary has the same right', '0p 400s 800s!', 'secondary'],
  ['a heartbeat of the peer restarts the silence', '400p 700s 800p! 1499p!', null],
  ['the silence begins with the last heartbeat of the peer', '400p 700s 800p 1500p!', 'primary'],
  ['a stall of the witness is not silence', '0p 0s 5000p!', null],
  ['a gap of the claimant discards the earlier silence', '700p 1500p! 2299p!', null],
  ['the silence counts again after a gap', '5000p 5400p 5800p!', 'primary'],
  ['two claimants that are both heard get nothing', '300p! 400s! 900p! 1000s! 1500p! 1600s!', null],
  ['a claim with proof does not wait', '0p 1s+', 'secondary'],
  ['a later proof does not move the grant', '400p 800p! 900s+', 'primary'],
  ['the silence of the holder does not move the grant', '0p+ 400s 800s! 1200s!', 'primary'],
])('%s', (_name, script, granted) => {
  const { beat } = opened();
  const views = script.split(' ').map((word) => {
    const claim = word.endsWith('!') ? 'early' : word.endsWith('+') ? 'proven' : undefined;
    return beat(Number.parseInt(word, 10), word.includes('p') ? 'primary' : 'secondary', claim);
  });
  expect(views.at(-1)?.granted).toBe(granted);
});

const steps = fc.array(
  fc.record({
    wait_ms: fc.oneof(fc.constantFrom(0, 200, silence_ms - 1, silence_ms), fc.nat(2 * silence_ms)),
    side: fc.constantFrom<Side>('primary', 'secondary'),
    claim: fc.constantFrom<(Claim | undefined)[]>(undefined, undefined, 'early', 'early', 'early', 'proven'),
  }),
  { maxLength: 40, size: 'max' },
);

test('a ticket is granted at most once, and every later reply names the holder', () => {
  fc.assert(
    fc.property(steps, (script) => {
      const { beat, grants } = opened();
      let now = 0;
      for (const { wait_ms, side, claim } of script)
        expect(beat((now += wait_ms), side, claim)?.granted).toBe(grants[0] ?? null);
      expect(grants.length).toBeLessThan(2);
    }),
  );
});

test('an early claim succeeds exactly when the witness has heard only the claimant for long enough', () => {
  fc.assert(
    fc.property(steps, (script) => {
      const { beat } = opened();
      const heard = { primary: 0, secondary: 0 };
      const steadySince = { primary: 0, secondary: 0 };
      let [now, holder] = [0, null as Side | null];
      for (const { wait_ms, side, claim } of script) {
        now += wait_ms;
        if (now - heard[side] >= silence_ms) steadySince[side] = now;
        heard[side] = now;
        const silent_ms =
          now - Math.max(steadySince[side], heard[side === 'primary' ? 'secondary' : 'primary']);
        if (claim && silent_ms >= silence_ms) holder ??= side;
        expect(beat(now, side, claim && 'early')).toMatchObject({
          granted: holder,
          peer_silent_ms: silent_ms,
        });
      }
    }),
    { numRuns: 300 },
  );
});

test('a replayed heartbeat gets no reply and changes nothing', () => {
  fc.assert(
    fc.property(steps, fc.nat(), (script, pick) => {
      const [plain, replayed] = [opened(), opened()];
      let now = 0;
      for (const [sequence, { wait_ms, side, claim }] of script.entries()) {
        now += wait_ms;
        const view = plain.beat(now, side, claim, sequence);
        expect(replayed.beat(now, side, claim, sequence)).toEqual({ ...view, id: replayed.ticket });
        const old = pick % (sequence + 1);
        expect(replayed.beat(now, script[old]?.side ?? side, 'proven', old)).toBeUndefined();
      }
    }),
  );
});

test('a reply says whether the peer is armed', () => {
  const { beat } = opened();
  expect(beat(0, 'primary')?.peer_armed).toBe(false);
  expect(beat(0, 'secondary')?.peer_armed).toBe(true);
});

test('a full table refuses new tickets, and then forgets only the idle ones', () => {
  const { ledger, beat } = opened();
  for (let count = 1; count < tickets; count++) ledger.open('other', 0);
  expect(ledger.open('vm2', ticket_idle_ms - 1)).toBeNull();
  beat(1, 'secondary', 'proven');
  expect(ledger.open('vm2', ticket_idle_ms)).not.toBeNull();
  expect(beat(ticket_idle_ms, 'primary', 'proven')?.granted).toBe('secondary');
});

test('a forgotten ticket is not granted again', () => {
  const { ledger, beat, grants } = opened();
  beat(0, 'primary', 'proven');
  for (let count = 0; count < tickets; count++) ledger.open('other', ticket_idle_ms);
  expect(beat(ticket_idle_ms, 'secondary', 'proven')).toBeNull();
  expect(grants).toEqual(['primary']);
});
