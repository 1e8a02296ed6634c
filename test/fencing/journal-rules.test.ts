import { describe, expect, test } from 'vitest';
import { requireJournalStaysUsable } from '../../src/config/journal-obstacle.js';
import type { Evidence } from '../../src/fencing/evidence.js';
import { judgeJournal, mayMergeJournal } from '../../src/fencing/journal-rules.js';
import { decideEligibility } from '../../src/fencing/promotion/decide-promotion.js';
import { decideForceBoot, type ForceEvidence } from '../../src/supervisor/boot/decide-force-boot.js';
import { nodeState, persistentState } from '../fixtures/evidence.js';
import { cluster, constraintOf, emptyPeer, engine, fenced, frozen, stopped, unclear } from './evidence.js';

const peers = (...states: string[]) => new Map(states.map((text, at) => [`n${at + 2}`, nodeState(text)]));
/** n1 has taken the guest over from n2, which ran generation 5. */
const SURVIVOR = { ...persistentState(7, 'n1', 'solo'), journal: 5 };
const shows = (change = {}) => ({ others: new Map([['n2', { ...emptyPeer, ...change }]]) });

test.each<[string, Partial<Evidence>, boolean]>([
  ['is fenced', { cluster: cluster({}, fenced) }, true],
  ['has rejoined without the guest', { cluster: cluster({}, stopped), ...shows() }, true],
  ['awaits its fencing', { cluster: cluster({}, { ...unclear, awaits_fencing: true }) }, false],
  ['is lost, and no fencing is pending', { cluster: cluster({}, unclear) }, false],
  ['has rejoined with the guest', { cluster: cluster({}, stopped), ...shows({ runs: true }) }, false],
  ['has rejoined with a copy', { cluster: cluster(), ...shows({ has_copy: true }) }, false],
  [
    'is fenced by a device that leaves it running',
    { cluster: cluster({ non_power_agent: 'fence_scsi' }, fenced) },
    false,
  ],
  ['is fenced, but this node lacks quorum', { cluster: cluster({}, fenced), quorate: false }, false],
  ['is unknown', { cluster: undefined }, false],
])('the merge, if the old primary %s', (_, change, expected) => {
  expect(mayMergeJournal(frozen({ engine: engine({ state: 'solo' }), ...change }))).toBe(expected);
});

test.each([
  [['5:n2:protected:secondary'], 'current'],
  [['5:n2:protected:stopped', '0:-:none:stopped'], 'current'],
  [['-'], 'unproven'],
  [['5:n2:protected:secondary', '-'], 'unproven'],
  [['0:-:none:secondary'], 'unproven'],
  [['6:n2:solo:secondary'], 'superseded'],
])('after a crash, the peers %j make the journal %s, and the boot waits', (states, verdict) => {
  const peer_disks = peers(...states);
  expect(judgeJournal(5, peer_disks)).toBe(verdict);
  const evidence = { me: 'n1', engine: { role: 'secondary', state: 'empty' }, peer_disks } as const;
  expect(decideEligibility({ ...evidence, durable: SURVIVOR }, 'vm1').kind).toBe('refuse');
});

describe('force-boot', () => {
  const force = (change: Partial<ForceEvidence>) =>
    decideForceBoot({
      ...{ resource: 'vm1', me: 'n1', durable: SURVIVOR, peer_disks: peers('-'), local: 'empty' },
      ...{ candidates: new Map(), is_inconsistent: false, has_replicated: false, has_shared: true },
      ...{ is_flush_strict: true, allow_unfenced: false, earlier: undefined, now_ms: Date.UTC(2027, 0) },
      ...{ cluster: cluster({}, fenced), journal_path: '/state/failover.journal', ...change },
    });
  const oldPrimary = { durable: persistentState(5, 'n1', 'protected') };

  test.each<[string, Partial<ForceEvidence>, boolean]>([
    ['loses the confirmed writes in the failover journal there', oldPrimary, false],
    ['delete /state/failover.journal first', {}, false],
    [
      'n1 merges the failover journal',
      { cluster: cluster({ constraint: constraintOf('n2', 6) }, fenced) },
      false,
    ],
    [
      'loses the writes in the failover journal on n1',
      { cluster: cluster({ constraint: constraintOf('n2', 7) }, fenced) },
      true,
    ],
    [
      'loses the writes in the failover journal on n1',
      { peer_disks: peers('6:n2:solo:secondary'), cluster: cluster() },
      true,
    ],
  ])('says: %s', (loss, change, discards_journal) => {
    const decision = force(change);
    expect(decision).toMatchObject({ kind: 'allow', discards_journal });
    expect(JSON.stringify(decision)).toContain(loss);
    expect(JSON.stringify(decision)).not.toContain('lose nothing');
  });

  test('refuses while the survivor is online', () => {
    const online = { ...oldPrimary, peer_disks: peers('6:n2:solo:secondary'), cluster: cluster() };
    expect(force(online)).toMatchObject({
      reason: expect.stringContaining('run this command on n2') as string,
    });
    expect(force({ ...online, journal_path: undefined }).kind).toBe('allow');
  });
});

test('boot_elsewhere excludes a journal', () => {
  const check = (boot_elsewhere: boolean, failover_journal_mib: number) => () => {
    requireJournalStaysUsable({ boot_elsewhere, failover_journal_mib });
  };
  expect(check(true, 1)).toThrow(/remove failover_journal_mib/);
  expect(check(true, 0)).not.toThrow();
  expect(check(false, 1)).not.toThrow();
});
