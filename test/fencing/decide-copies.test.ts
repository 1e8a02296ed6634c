import { describe, expect, test } from 'vitest';
import { decideColdEligibility } from '../../src/fencing/promotion/cold-start.js';
import { decideCopies } from '../../src/fencing/promotion/decide-copies.js';
import { parseNodeState } from '../../src/state/attribute.js';
import type { ForcedBoot } from '../../src/state/forced-boot.js';
import type { DiskPoints, SyncPoints } from '../../src/state/sync-points.js';
import { advise } from '../../src/supervisor/boot/advise.js';
import { persistentState } from '../fixtures/evidence.js';

/** @param boots the point before each boot, by the ID of that boot */
function points(
  own: number,
  common: number,
  boots: Record<string, number> = { first: 0 },
  change: Partial<DiskPoints> = {},
): SyncPoints {
  const list = Object.entries(boots).map(([id, after]) => ({ id, after }));
  return { disks: [{ name: 'vda', own, common, boots: list, is_rolled_back: false, ...change }] };
}
const ROLLED_BACK = points(1, 0, {}, { is_rolled_back: true });
/** The state `-` stands for an absent node. */
type Side = readonly [state: string, points: SyncPoints | undefined];

interface Setting {
  readonly records?: readonly ForcedBoot[];
  readonly is_forced?: boolean;
  readonly boot_elsewhere?: boolean;
}

/** What one of the nodes n1, n2 and so on decides. */
function viewOf(me: string, sides: readonly Side[], setting: Setting = {}) {
  const { records = [], is_forced = false, boot_elsewhere = false } = setting;
  const states = new Map(
    sides.map(([state], index) => [`n${index + 1}`, parseNodeState(`${state}:secondary`)]),
  );
  const own = states.get(me);
  if (!own || own.sync === 'blank') throw new Error(`the state of ${me} is invalid`);
  states.delete(me);
  const base = {
    resource: 'vm1',
    clone: 'vm1-clone',
    me,
    durable: persistentState(own.generation, own.owner, own.sync),
    peer_disks: states,
    points: new Map(sides.flatMap(([, one], index) => (one ? [[`n${index + 1}`, one] as const] : []))),
  };
  const copies = decideCopies({ ...base, records, boot_elsewhere });
  const boot = { is_forced, is_uncompared: false, rivals: [], inconsistent: new Set<string>(), copies };
  const engine = { role: 'secondary', state: 'empty' } as const;
  const may_boot = decideColdEligibility({ ...base, boot, boot_elsewhere, engine }, 'vm1').kind === 'cold';
  const facts = { may_boot, is_inconsistent: false, kept_from: undefined, candidates: new Map() };
  return { may_boot, is_behind: copies.is_behind, advice: advise({ ...base, ...facts, copies }) };
}

const bootable = (...sides: Side[]) =>
  sides.map((_, index) => `n${index + 1}`).filter((node) => viewOf(node, sides).may_boot);

const ALONE = { first: 0, alone: 4 };

describe('the nodes that may boot', () => {
  test.each<[string, Side, Side, string[]]>([
    [
      'a power failure during an exchange',
      ['5:n1:protected', points(9, 8)],
      ['5:n1:protected', points(8, 8)],
      ['n1', 'n2'],
    ],
    ['a rollback of the primary', ['5:n1:protected', points(4, 3)], ['5:n1:protected', points(8, 8)], ['n2']],
    [
      'a rollback of the secondary',
      ['5:n1:protected', points(9, 8)],
      ['5:n1:protected', points(4, 4)],
      ['n1'],
    ],
    [
      'a rollback to before the initial sync',
      ['5:n1:solo', points(1, 0)],
      ['5:n1:protected', points(8, 8)],
      ['n2'],
    ],
    [
      'a rollback to an earlier generation',
      ['3:n1:clean', points(4, 3)],
      ['5:n1:protected', points(8, 8)],
      ['n2'],
    ],
    [
      'a rollback of the node that continued alone',
      ['3:n1:protected', points(4, 3)],
      ['5:n1:outdated', points(8, 8)],
      [],
    ],
    ['a boot from a snapshot', ['4:n1:solo', points(4, 3, ALONE)], ['5:n1:protected', points(8, 8)], []],
    [
      'several boots from a snapshot',
      ['6:n1:solo', points(4, 3, ALONE)],
      ['5:n1:protected', points(8, 8)],
      [],
    ],
    [
      'a choice of the other node',
      ['4:n1:outdated', points(4, 3, ALONE)],
      ['7000001:n2:solo', points(8, 8)],
      ['n2'],
    ],
    [
      'the removal of a disk',
      ['5:n1:protected', points(4, 3)],
      ['5:n1:protected', points(8, 8, {}, { name: 'vdb' })],
      ['n1', 'n2'],
    ],
    [
      'a boot from a snapshot whose points have caught up',
      ['4:n1:solo', points(20, 3, ALONE)],
      ['5:n1:protected', points(8, 8)],
      [],
    ],
    [
      'a boot that the peer has missed',
      ['6:n1:solo', points(12, 8, { first: 0, next: 9 })],
      ['5:n1:protected', points(8, 8)],
      ['n1'],
    ],
    [
      'a loss of the oldest boots',
      ['40:n1:clean', points(90, 89, { late: 60 })],
      ['5:n1:outdated', points(8, 8)],
      ['n1'],
    ],
    [
      'a rollback of 0.8.0 to a lone run',
      ['3:n1:clean', points(4, 3, {})],
      ['5:n1:protected', points(8, 8, {})],
      [],
    ],
    [
      'a rollback of 0.8.0 to a protected run',
      ['3:n1:protected', points(4, 3, {})],
      ['5:n1:protected', points(8, 8, {})],
      ['n2'],
    ],
    [
      "a rollback of the primary's disk alone",
      ['5:n1:protected', ROLLED_BACK],
      ['5:n1:protected', points(8, 8)],
      ['n2'],
    ],
    [
      "a rollback of the secondary's disk alone",
      ['5:n1:clean', points(9, 8)],
      ['5:n1:outdated', ROLLED_BACK],
      ['n1'],
    ],
    [
      "a rollback of the last owner's disk alone",
      ['6:n1:clean', ROLLED_BACK],
      ['5:n1:protected', points(8, 8)],
      [],
    ],
    [
      'a boot from a snapshot without points',
      ['2:n1:solo', points(0, 0, { alone: 0 })],
      ['5:n1:protected', points(8, 8)],
      [],
    ],
    ['a rollback of both disks', ['6:n1:clean', ROLLED_BACK], ['5:n1:outdated', ROLLED_BACK], ['n1']],
    ['a run of release 0.7.0', ['5:n1:protected', undefined], ['5:n1:protected', points(8, 8)], ['n1', 'n2']],
  ])('after %s', (_, first, second, expected) => {
    expect(bootable(first, second)).toEqual(expected);
  });

  test('a spare node with old points holds up no boot', () => {
    const pair: Side[] = [
      ['5:n1:protected', points(9, 8)],
      ['5:n1:outdated', points(8, 8)],
    ];
    expect(bootable(...pair, ['2:n1:outdated', points(2, 2)])).toEqual(['n1', 'n2']);
  });

  const pairWith = (change: Partial<DiskPoints>): Side[] => [
    ['5:n1:clean', points(9, 8, { late: 0 }, change)],
    ['5:n1:outdated', points(8, 8, { late: 0 }, change)],
  ];

  test('a spare with the points of a replaced disk holds up no boot', () => {
    const spare: Side = ['2:n1:outdated', points(70, 70, { first: 0 }, { lineage: 'old' })];
    expect(bootable(...pairWith({ lineage: 'new' }), spare)).toContain('n1');
    expect(bootable(...pairWith({ lineage: 'old' }), spare)).not.toContain('n1');
  });

  test('the lone boot of a spare needs a choice, except with boot_elsewhere', () => {
    const sides: Side[] = [...pairWith({}), ['2:n3:solo', points(0, 0, { alone: 0 })]];
    const mayBoot = [false, true].map((boot_elsewhere) => viewOf('n1', sides, { boot_elsewhere }).may_boot);
    expect(mayBoot).toEqual([false, true]);
  });

  test('a forgotten boot of a spare is no lone one because a disk was idle', () => {
    const withIdle = (busy: SyncPoints, idle: SyncPoints) => ({ disks: [...busy.disks, ...idle.disks] });
    const pair = withIdle(points(99, 98, { late: 60 }), points(9, 9, { late: 8 }, { name: 'nvram' }));
    const spare = withIdle(points(9, 8, { old: 4 }), points(3, 1, { old: 2 }, { name: 'nvram' }));
    expect(bootable(['9:n1:clean', pair], ['9:n1:outdated', pair], ['2:n3:protected', spare])).toContain(
      'n1',
    );
  });

  test('a peer that is behind does not hide one that is ahead', () => {
    const sides: Side[] = [
      ['5:n1:protected', points(5, 5)],
      ['5:n1:protected', points(2, 2)],
      ['5:n1:protected', points(8, 8)],
    ];
    expect(bootable(...sides)).toEqual(['n3']);
  });
});

test('copies that have diverged wait for the same choice, even if one is on a spare node', () => {
  const sides: Side[] = [
    ['9:n1:protected', points(20, 19, ALONE)],
    ['5:n2:clean', points(8, 8)],
    ['9:n1:protected', points(19, 19, ALONE)],
  ];
  expect(bootable(...sides)).toEqual([]);
  const first = viewOf('n1', sides);
  expect(viewOf('n2', sides)).toEqual(first);
  expect(first.is_behind).toBe(true);
  expect(first.advice?.reason).toMatch(/^the copies on n1 and n2 have diverged/);
  expect(first.advice?.next_step).toMatch(/kemari force-boot vm1$/);
});

test('only force-boot boots a disk that has gone back in time while the peer is absent', () => {
  const sides: Side[] = [
    ['6:n1:clean', ROLLED_BACK],
    ['-', undefined],
  ];
  const { may_boot, advice } = viewOf('n1', sides, { boot_elsewhere: true });
  expect(may_boot).toBe(false);
  expect(advice?.reason).toMatch(/^vda on n1 has gone back in time.* n2 has not reported its state$/);
  expect(advice?.next_step).toMatch(/run on n1: kemari force-boot vm1$/);
  expect(viewOf('n1', sides, { is_forced: true }).may_boot).toBe(true);
});

describe('after forced boots in the eras 7 and 9', () => {
  const sides: Side[] = [
    ['7000001:n1:solo', points(8, 8)],
    ['9000001:n2:solo', points(8, 8)],
  ];
  const record: ForcedBoot = { generation: 9_000_000, includes: [], discards: {} };

  test.for([false, true])('both nodes wait if the later one knew only era 0 (forced: %s)', (is_forced) => {
    const setting = { records: [{ ...record, known_eras: [0] }], is_forced };
    const first = viewOf('n1', sides, setting);
    expect(viewOf('n2', sides, setting)).toEqual(first);
    expect(first.may_boot).toBe(false);
    expect(first.advice?.reason).toMatch(/n1 and n2 were force-booted without knowledge of each other$/);
  });

  test.for([{ known_eras: [0, 7] }, { known_eras: [8] }, {}])('the later era boots with %j', (known) => {
    expect(viewOf('n2', sides, { records: [{ ...record, ...known }] }).may_boot).toBe(true);
  });
});

test('both nodes name the same choice', () => {
  const sides: Side[] = [
    ['3:n1:protected', points(4, 3)],
    ['5:n1:outdated', points(8, 8)],
  ];
  const [first, second] = ['n1', 'n2'].map((node) => viewOf(node, sides).advice);
  expect(first).toEqual(second);
  expect(first?.reason).toMatch(/^n1 has gone back in time/);
  expect(first?.next_step).toMatch(
    /^save what you need from both copies; .* run on n2: kemari force-boot vm1$/,
  );
});

test.each([
  [true, /^n2 keeps its disks/, /ban web n2 .* kemari invalidate vm1 .* clear web n2$/],
  [false, /^n2 takes no replica/, /pcs resource disable vm1/],
])('a node explains why it refuses the generation of a primary', (has_copies, reason, next_step) => {
  const adviceFor = (primary: string) =>
    advise({
      ...{
        resource: 'vm1',
        clone: 'web',
        me: 'n2',
        may_boot: false,
        is_inconsistent: false,
        kept_from: undefined,
        has_copies,
      },
      durable: { ...persistentState(9, 'n1', 'outdated'), outdated_through: 8 },
      peer_disks: new Map([['n1', parseNodeState(primary)]]),
      candidates: new Map(),
    });
  expect(adviceFor('4:n1:solo:primary')?.reason).toMatch(reason);
  expect(adviceFor('4:n1:solo:primary')?.next_step).toMatch(next_step);
  expect([adviceFor('8:n1:protected:primary'), adviceFor('9:n1:solo:primary')]).toEqual([
    undefined,
    undefined,
  ]);
});
