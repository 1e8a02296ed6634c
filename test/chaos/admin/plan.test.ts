import { expect, test } from 'vitest';
import { parameterList } from '../../../src/pacemaker/parameters.js';
import { ADDRESSES, DISK_MODE, VALUES, invalidValues } from './parameter-values.js';
import { adminStepOf, roundOf } from './plan.js';

const namesOf = (seed: number, round = 0) => roundOf(seed, round).map(({ fault }) => fault.name);

test('the seed determines the steps', () => {
  expect(namesOf(17)).toEqual(namesOf(17));
  expect(namesOf(17)).not.toEqual(namesOf(18));
  const first = namesOf(17);
  expect(adminStepOf(17, 1)?.fault.name).toBe(first[0]);
  expect(adminStepOf(17, first.length + 1)?.fault.name).toBe(namesOf(17, 1)[0]);
  expect(adminStepOf(17, 9, 'standby')?.fault.name).toContain('standby');
});

test('every round changes every parameter, and takes less than 220 steps', () => {
  const names = namesOf(17);
  expect(names.length).toBeLessThan(220);
  expect(names.filter((name) => name.startsWith('lasting fault'))).toHaveLength(8);
  const isChanged = (parameter: string) =>
    names.some((name) => new RegExp(`^(brief )?parameter ${parameter}=`).test(name));
  expect(parameterList.map(([name]) => name).filter((name) => !isChanged(name))).toEqual([]);
});

test.for([1, 17, 4711])('the first six steps of seed %i include a push and a conflicting VM', (seed) => {
  expect(namesOf(seed).slice(0, 6).join()).toMatch(/is pushed, and at once: .*a conflicting VM/);
});

test.for([1, 17, 4711])(
  'the first 27 steps of seed %i include four rollbacks and four losses of a file',
  (seed) => {
    const restarted = roundOf(seed, 0)
      .slice(0, 27)
      .filter(({ restart }) => restart !== undefined);
    for (const kind of ['rollback of', 'loss of a file'])
      expect(restarted.filter(({ fault }) => fault.name.startsWith(kind))).toHaveLength(4);
  },
);

// The release gate runs seed 800 for 30 minutes, which is about 40 steps.
test.for(['clock step', 'disk rollback', 'loss of file times'])(
  'the first 15 steps of seed 800 include a %s, which --fault selects',
  (kind) => {
    const step = roundOf(800, 0)
      .slice(0, 15)
      .find(({ fault }) => fault.name.startsWith(kind));
    expect(step?.restart).toBeDefined();
    expect(adminStepOf(800, 1, kind)?.fault.name).toBe(step?.fault.name);
  },
);

test('the losses take each turn once on each node, also across rounds', () => {
  const losses = [...namesOf(17), ...namesOf(17, 1)].filter((name) => name.startsWith('loss of a file'));
  const expected = losses.map(
    (_, index) =>
      `loss of a file of the ${index % 2 === 0 ? 'primary' : 'secondary'}, turn ${Math.floor(index / 2)}`,
  );
  expect(losses.length).toBeGreaterThan(60);
  expect(losses).toEqual(expected);
});

test.for(parameterList)(
  '%s has valid values other than its default, and invalid ones',
  ([name, { kind, fallback }]) => {
    const { lasting = [], brief = [], unusable = [] } = VALUES[name];
    for (const value of [...lasting, ...brief, ...unusable]) {
      const text = value.replace(ADDRESSES, 'n1:10.0.0.1;n2:10.0.0.2').replace(DISK_MODE, 'shared');
      expect(kind.parse(text), text).toHaveProperty('value');
    }
    expect([...lasting, ...brief].filter((value) => value !== fallback)).not.toEqual([]);
    expect(invalidValues(name)).not.toEqual([]);
  },
);
