import { expect, test } from 'vitest';
import type { StoreSummary } from '../../src/common/store-summary.js';
import type { DiskReplicaState } from '../../src/config/replicated-disks.js';
import { currentStores } from '../../src/fencing/promotion/device-stores.js';
import { decideScore } from '../../src/fencing/promotion/score.js';
import { formatNodeState, parseNodeState } from '../../src/state/attribute.js';
import { initialState, type DurableState } from '../../src/state/durable-state.js';

const template: StoreSummary = { contents: 'template', modified_s: 0, digest: '0' };
const stale: StoreSummary = { contents: 'boot-entries', modified_s: 100, digest: 'a' };
const current: StoreSummary = { contents: 'boot-entries', modified_s: 200, digest: 'b' };
const noEntries: StoreSummary = { contents: 'variables', modified_s: 300, digest: 'c' };
const history: Partial<DurableState> = { generation: 4, owner: 'n1', sync: 'clean' };
const outdated: Partial<DurableState> = { generation: 3, owner: 'n1', sync: 'outdated' };

function node(
  nvram: StoreSummary | undefined,
  copies: DiskReplicaState = 'none',
  state: Partial<DurableState> = {},
) {
  return { nvram, blank_disks: copies === 'blank', durable: { ...initialState('', copies), ...state } };
}
type Node = ReturnType<typeof node> & { tpm?: StoreSummary };

function mayBoot(me: string, own: Node, peer: Node | undefined, boot_elsewhere = false): boolean {
  const attribute = peer && formatNodeState(peer.durable, 'secondary', peer.blank_disks, peer);
  const peer_disks = new Map([[me === 'n1' ? 'n2' : 'n1', parseNodeState(attribute)]]);
  const engine = { role: 'secondary', state: 'empty' } as const;
  return decideScore({ ...own, me, engine, peer_disks, boot_elsewhere, state_writable: true }) !== null;
}

test.each([
  ['no file anywhere', node(template), node(template), [true, true]],
  ['a file on one node', node(current), node(template), [true, false]],
  ['a stale copy', node(current), node(stale), [true, false]],
  ['a later identical copy', node(current), node({ ...current, modified_s: 900 }), [true, true]],
  ['a later copy without boot entries', node(stale), node(noEntries), [true, false]],
  ['custom keys without boot entries', node(noEntries), node(template), [true, false]],
  ['a later copy beside blank disks', node(stale, 'written'), node(current, 'blank'), [true, false]],
  [
    'disk data and boot entries on different nodes',
    node(template, 'written'),
    node(current, 'blank'),
    [false, false],
  ],
  ['blank disks everywhere', node(current, 'blank'), node(template, 'blank'), [true, false]],
  ['a newer generation', node(noEntries, 'none', history), node(current, 'none', outdated), [true, false]],
  ['a lost file', node(template, 'none', history), node(undefined, 'none', outdated), [false, false]],
  ['a reset on all nodes', node(template, 'none', history), node(template, 'none', outdated), [true, false]],
])('cold boot with %s', (_, n1, n2, expected) => {
  expect([mayBoot('n1', n1, n2), mayBoot('n2', n2, n1)]).toEqual(expected);
});

const imported: StoreSummary = { contents: 'imported', modified_s: 900, digest: 'd' };
const withTpm = (base: Node, tpm: StoreSummary): Node => ({ ...base, tpm });

test.each([
  ['a new TPM', withTpm(node(undefined), template), withTpm(node(undefined), template), [true, true]],
  [
    "libvirt's state on one node",
    withTpm(node(current), imported),
    withTpm(node({ ...current, modified_s: 900 }), template),
    [true, false],
  ],
  [
    "libvirt's state on both nodes",
    withTpm(node(undefined), imported),
    withTpm(node(undefined), { ...imported, modified_s: 100, digest: 'e' }),
    [true, false],
  ],
  [
    'the variables and the TPM on different nodes',
    withTpm(node(template), imported),
    withTpm(node(current), template),
    [false, false],
  ],
  [
    "a lost file that libvirt's old state has replaced",
    withTpm(node(undefined, 'none', history), imported),
    withTpm(node(undefined, 'none', outdated), noEntries),
    [false, false],
  ],
  [
    'a TPM that is added later',
    withTpm(node(undefined, 'none', history), imported),
    withTpm(node(undefined, 'none', outdated), template),
    [true, false],
  ],
])('cold boot with %s', (_, n1, n2, expected) => {
  expect([mayBoot('n1', n1, n2), mayBoot('n2', n2, n1)]).toEqual(expected);
});

test('boot_elsewhere needs a copy that has been synced', () => {
  const nodes = [
    node(template),
    node(stale),
    node(stale, 'none', outdated),
    node(undefined, 'none', outdated),
  ];
  expect(nodes.map((own) => mayBoot('n2', own, undefined, true))).toEqual([false, false, true, true]);
});

test('the summary from start expires with its generation', () => {
  const launch = { nvram: { generation: 0, summary: template } };
  expect(currentStores(launch, initialState(''))).toEqual({ nvram: template });
  expect(currentStores(launch, { ...initialState(''), generation: 1 })).toEqual({});
});
