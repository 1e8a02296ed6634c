import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { pathsOf } from '../../src/common/paths.js';
import { whyNotKept, type KeptDisk, type KeptEvidence } from '../../src/disks/decide-kept-disks.js';
import { RESTORE_IN_PROGRESS } from '../../src/pacemaker/fencing-constraint.js';
import { parseNodeState } from '../../src/state/attribute.js';
import { initialState, type DurableState } from '../../src/state/durable-state.js';
import { markRestoreIncomplete, readUnfinishedRestore } from '../../src/state/restore-marker.js';

const COPY = { state: 'consistent', is_replaced: false, is_rolled_back: false } as const;
const VDB: KeptDisk = { name: 'vdb', is_replicated: true, copy: COPY, has_changed: false };
const SHARED: KeptDisk = { ...VDB, is_replicated: false, copy: undefined };
const LAST: DurableState = { ...initialState(''), generation: 5, owner: 'n1', sync: 'clean' };

/** n1 has run the guest last, and has shut it down. */
const SAFE: KeptEvidence = {
  ...{ resource: 'vm1', clone: 'vm1-clone', me: 'n1', durable: LAST, kept: [VDB], points: new Map() },
  ...{ constraint: undefined, unfinished: undefined, is_forced: false, journals: [] },
  peer_disks: new Map([['n2', parseNodeState('5:n1:outdated:stopped')]]),
};

type Change = Partial<KeptEvidence>;
const peer = (state?: string): Change => ({
  peer_disks: new Map([['n2', parseNodeState(state && `${state}:stopped`)]]),
});
const own = (change: Partial<DurableState>): Change => ({ durable: { ...LAST, ...change } });
const vdb = (change: Partial<KeptDisk>): Change => ({ kept: [{ ...VDB, ...change }] });
const claim = (owner: string, generation: number, engine_id = 'id'): Change => ({
  constraint: { owner, generation, engine_id },
});
const interrupted = (...kept: string[]): Change => ({
  unfinished: { generation: 5, is_running: false, kept },
});
const points = (reached: Record<string, number>): Change => ({
  points: new Map(
    Object.entries(reached).map(([node, point]) => [
      node,
      { disks: [{ name: 'vdb', own: point, common: point, boots: [], is_rolled_back: false }] },
    ]),
  ),
});
const NEW = { ...own({ generation: 0, owner: null, sync: 'unknown' }), ...peer('0:-:unknown') };

test.for<[string, Change]>([
  ['this node ran the guest last', points({ n1: 9, n2: 9 })],
  ['the peer ran it earlier', peer('4:n2:clean')],
  [
    'this node received it in a switchover',
    { ...own({ owner: 'n2', sync: 'protected' }), ...peer('5:n2:outdated') },
  ],
  ['the peer was lost before the guest stopped', { ...peer(), ...claim('n1', 5) }],
  ['the guest has never used the disk', vdb({ copy: undefined })],
  ['the restore writes all disks of the journal', own({ journal: 4 })],
  [
    'the operator has chosen this node',
    { ...peer('0:-:unknown'), ...vdb({ has_changed: true }), is_forced: true },
  ],
  [
    'the interrupted restore kept it too',
    { ...interrupted('vdb', 'vdc'), ...claim('n1', 5, RESTORE_IN_PROGRESS) },
  ],
])('a restore may keep a disk if %s', ([, change]) => {
  expect(whyNotKept({ ...SAFE, ...change })).toBeUndefined();
});

test.for<[string, Change, string]>([
  ['the peer is newer', peer('6:n2:clean'), 'run the command on n2'],
  [
    'the peer was the primary',
    { ...own({ owner: 'n2', sync: 'protected' }), ...peer('5:n2:protected') },
    'on n2',
  ],
  ['the peer received the guest', { ...own({ sync: 'outdated' }), ...peer('5:n1:protected') }, 'on n2'],
  ['a boot has superseded the restore', { ...interrupted('vdb'), ...peer('5:n2:clean') }, 'on n2'],
  ['the absent peer had a replica', { ...own({ sync: 'protected' }), ...peer() }, 'start n2'],
  ['the absent peer has claimed the guest', { ...peer(), ...claim('n2', 6) }, 'start n2'],
  [
    'that claim followed the interruption',
    { ...interrupted('vdb'), ...peer(), ...claim('n2', 6) },
    'start n2',
  ],
  [
    'the peer has lost its state',
    { ...own({ sync: 'protected' }), ...peer('0:-:unknown') },
    'n2 has no record',
  ],
  ['the guest has never run', NEW, 'n1 has no record'],
  ['an interrupted restore selected it', interrupted('vda'), 'add --disk vdb'],
  [
    'an interrupted restore selected all',
    { ...interrupted(), kept: [SHARED], is_forced: true },
    'add --disk vdb',
  ],
  ['the peer was interrupted', { ...peer(), ...claim('n2', 6, RESTORE_IN_PROGRESS) }, 'complete it there'],
  ['this node has its journal', { ...own({ journal: 4 }), kept: [SHARED] }, 'n1 has a failover journal'],
  ['the peer has its journal', { journals: ['n2'], kept: [SHARED] }, 'n2 has a failover journal'],
  [
    'it is inconsistent',
    { ...vdb({ copy: { ...COPY, state: 'inconsistent' } }), is_forced: true },
    'inconsistent',
  ],
  ['its bitmap is damaged', vdb({ copy: { ...COPY, state: 'damaged' } }), 'may have changed'],
  ['it was replaced', vdb({ copy: { ...COPY, is_replaced: true } }), 'may have changed'],
  ['it has gone back in time', vdb({ copy: { ...COPY, is_rolled_back: true } }), 'may have changed'],
  ['it was modified', vdb({ has_changed: true }), 'may have changed'],
  [
    'only the peer has a record of it',
    { ...vdb({ copy: undefined }), ...points({ n2: 9 }) },
    'may have changed',
  ],
  ['the host has gone back in time', points({ n1: 3, n2: 9 }), 'n1 has gone back in time'],
])('a restore must not keep a disk if %s', ([, change, reason]) => {
  expect(whyNotKept({ ...SAFE, ...change })).toContain(reason);
});

test('the marker records the kept disks, and that of an earlier release keeps none', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-marker-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const paths = pathsOf('vm1', { KEMARI_STATE_DIR: folder });
  await mkdir(paths.state_dir);
  for (const text of ['', '{"generation":3}']) {
    await writeFile(join(paths.state_dir, 'restore-incomplete'), text);
    expect((await readUnfinishedRestore(paths))?.kept).toEqual([]);
  }
  await markRestoreIncomplete(paths, 4, ['vdb']);
  expect(await readUnfinishedRestore(paths)).toEqual({ generation: 4, is_running: true, kept: ['vdb'] });
});
