import { describe, expect, test } from 'vitest';
import { decideColdEligibility } from '../../src/fencing/promotion/cold-start.js';
import { findRollback } from '../../src/fencing/promotion/rollback.js';
import { parseNodeState } from '../../src/state/attribute.js';
import { advise } from '../../src/supervisor/boot/advise.js';
import { persistentState } from '../fixtures/evidence.js';

const points = (own: number, common: number, began_ms = 0, name = 'vda') => ({
  disks: [{ name, own, common }],
  began_ms,
});
type Side = readonly [state: string, points: ReturnType<typeof points> | undefined];

/** What one of the nodes n1, n2 and so on decides. */
function viewOf(me: string, sides: readonly Side[]) {
  const states = new Map(
    sides.map(([state], index) => [`n${index + 1}`, parseNodeState(`${state}:secondary`)]),
  );
  const own = states.get(me);
  if (!own || own.sync === 'blank') throw new Error(`the state of ${me} is invalid`);
  states.delete(me);
  const base = {
    me,
    durable: persistentState(own.generation, own.owner, own.sync),
    peer_disks: states,
    points: new Map(sides.flatMap(([, one], index) => (one ? [[`n${index + 1}`, one] as const] : []))),
  };
  const rollback = findRollback(base);
  const boot = {
    is_forced: false,
    is_uncompared: false,
    rivals: [],
    inconsistent: new Set<string>(),
    rollback,
  };
  const { kind } = decideColdEligibility(
    { ...base, boot, engine: { role: 'secondary', state: 'empty' } },
    'vm1',
  );
  const facts = { may_boot: kind === 'cold', is_inconsistent: false, kept_from: undefined };
  const advice = advise({
    ...base,
    ...facts,
    resource: 'vm1',
    clone: 'vm1-clone',
    candidates: new Map(),
    rollback,
  });
  return { may_boot: kind === 'cold', advice };
}

const bootable = (...sides: Side[]) =>
  sides.map((_, index) => `n${index + 1}`).filter((node) => viewOf(node, sides).may_boot);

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
    ['a boot from a snapshot', ['4:n1:solo', points(4, 3, 20)], ['5:n1:protected', points(8, 8)], []],
    ['several boots from a snapshot', ['6:n1:solo', points(4, 3, 20)], ['5:n1:protected', points(8, 8)], []],
    [
      'a choice of the other node',
      ['4:n1:outdated', points(4, 3, 20)],
      ['7000001:n2:solo', points(8, 8)],
      ['n2'],
    ],
    [
      'the removal of a disk',
      ['5:n1:protected', points(4, 3)],
      ['5:n1:protected', points(8, 8, 0, 'vdb')],
      ['n1', 'n2'],
    ],
    ['a run of release 0.7.0', ['5:n1:protected', undefined], ['5:n1:protected', points(8, 8)], ['n1', 'n2']],
  ])('after %s', (_, first, second, expected) => {
    expect(bootable(first, second)).toEqual(expected);
  });

  test('a spare node with old points holds up no boot', () => {
    const pair: Side[] = [
      ['5:n1:protected', points(9, 8)],
      ['5:n1:outdated', points(8, 8)],
    ];
    expect(bootable(...pair, ['2:n1:outdated', points(2, 2, 1)])).toEqual(['n1', 'n2']);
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
