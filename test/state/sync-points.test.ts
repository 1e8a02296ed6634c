import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import type { DiskCopy } from '../../src/state/disk-copies.js';
import { highestPoint, lacks, syncPointsOf } from '../../src/state/sync-points.js';
import { syncPointsAttribute } from '../../src/supervisor/boot/attributes.js';

function copy(name: string, change: Partial<DiskCopy> = {}): DiskCopy {
  const flags = { has_content: true, closed_mtime_ns: null, is_replaced: false, is_rolled_back: false };
  return { name, state: 'consistent', lineage: 'a', ...flags, own: 0, common: 0, boots: [], ...change };
}

test('only a node whose disks are consistent and have a history reports points', () => {
  const damaged = copy('vda', { state: 'damaged', lineage: null });
  const used = copy('vdb', { own: 9, common: 8 });
  expect(syncPointsOf([damaged])).toBeUndefined();
  expect(syncPointsOf([copy('vda', { state: 'inconsistent' }), used])).toBeUndefined();
  expect(syncPointsOf([damaged, used])).toEqual({
    disks: [{ name: 'vdb', own: 9, common: 8, lineage: 'a', boots: [], is_rolled_back: false }],
    began_ms: 0,
  });
  expect(syncPointsOf([copy('vda')])?.disks).toMatchObject([{ own: 0 }]);
});

test.for([
  [7, 0],
  [8, Number.MAX_SAFE_INTEGER],
] as const)(
  'release 0.8.0 learns whether the node has shared a point since its boot after %d',
  ([after, began_ms]) => {
    const booted = copy('vda', { own: 9, common: 8, boots: [{ id: 'a', after }] });
    expect(syncPointsOf([booted])?.began_ms).toBe(began_ms);
  },
);

test('the points of release 0.8.0 count for a restore', () => {
  const published = syncPointsAttribute.parse(
    new Map([
      ['n1', JSON.stringify(syncPointsOf([copy('vda', { own: 9 }), copy('vdb', { own: 4 })]))],
      ['n2', '{"disks":[{"name":"vda","own":1799216261638,"common":1799216260632}],"began_ms":7000}'],
    ]),
  );
  expect(['vda', 'vdb', 'vdc'].map((disk) => highestPoint(published, disk))).toEqual([1799216261638, 4, 0]);
});

type Side = [own: number, common: number, boots: [id: number, after: number][]];
const CASES = JSON.parse(readFileSync('test/contract/lacks.json', 'utf8')) as {
  case: string;
  one: Side;
  other: Side;
  lacks: boolean[];
}[];

test.for(CASES)('the engine and the agent agree on $case', (sample) => {
  const diskOf = ([own, common, boots]: Side) => ({
    name: 'vda',
    own,
    common,
    boots: boots.map(([id, after]) => ({ id: String(id), after })),
    is_rolled_back: false,
  });
  const [one, other] = [diskOf(sample.one), diskOf(sample.other)];
  expect([lacks(one, other), lacks(other, one)]).toEqual(sample.lacks);
});
